import { signIn } from '@/lib/actions'

export default function LoginPage() {
  return (
    <main className="narrow">
      <section>
        <h2>Sign in</h2>
        <p className="hint">Pick any name of letters and digits. Each name has its own chat.</p>
        <form action={signIn}>
          <input name="user" aria-label="Name" defaultValue="guest" pattern="\w{1,32}" required />
          <button type="submit">Sign in</button>
        </form>
      </section>
    </main>
  )
}
