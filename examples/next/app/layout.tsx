import Link from 'next/link'
import './style.css'

export const metadata = { title: 'resumable-bus on Next.js', icons: 'data:,' }

export default function Layout({ children }: LayoutProps<'/'>) {
  return (
    <html lang="en">
      <body>
        <header>
          <h1>
            resumable-bus <span>on Next.js</span>
          </h1>
          <nav>
            <Link href="/">Chat</Link>
            <Link href="/activity">Activity</Link>
          </nav>
        </header>
        {children}
      </body>
    </html>
  )
}
