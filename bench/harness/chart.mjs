/** Draws latency against offered load as SVG. It has its own background, because a page's theme may differ from the system's. */

const WIDTH = 900
const HEIGHT = 400
const PLOT = { left: 84, right: 560, top: 56, bottom: 336 }
/** The dashes tell the lines apart without color. */
const STROKES = [
  { color: '#2f81f7', width: 3.5, dashes: 'none' },
  { color: '#d9730d', width: 2, dashes: '9 4' },
  { color: '#1a9e77', width: 2, dashes: '2 3' },
  { color: '#c061b0', width: 2, dashes: '9 3 2 3' },
  { color: '#848d97', width: 2, dashes: '16 4' },
]
const STYLE = `text { font: 14px system-ui, sans-serif; fill: #1f2328 } rect { fill: #fff } .grid { stroke: #d8dee4 }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } rect { fill: #0d1117 } .grid { stroke: #30363d } }`

const CHARTS = [
  {
    section: 'Busy room',
    file: 'busy-room.svg',
    title: 'p99 latency against offered load, one room with 1,000 clients',
    axis: 'Events offered per second',
    subject: 'resumable-bus',
  },
  {
    section: 'Many responses',
    file: 'many-responses.svg',
    title: 'Median time to the first byte of a model response',
    axis: 'Responses at once',
    subject: 'resumable on Redis',
  },
]

/** The charts that have results, each with its rows. */
export function chartsOf(rows) {
  return CHARTS.map((chart) => ({
    ...chart,
    rows: rows.filter(({ section, offered }) => section === chart.section && offered !== undefined),
  })).filter((chart) => chart.rows.length > 0)
}

/** @type {(chart: ReturnType<typeof chartsOf>[number]) => string} */
export function toChart({ title, axis, subject, rows }) {
  const series = [
    { name: subject, values: rows.map(({ median }) => median) },
    ...rows[0].baselines.map(({ name }, index) => ({
      name: name.replaceAll('`', ''),
      values: rows.map(({ baselines }) => baselines[index].median),
    })),
  ]
  const rates = rows.map(({ offered }) => offered)
  const ticks = decadesAround(series.flatMap(({ values }) => values))
  const x = logScale(rates, PLOT.left, PLOT.right)
  const y = logScale(ticks, PLOT.bottom, PLOT.top)

  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${HEIGHT}" viewBox="0 0 ${WIDTH} ${HEIGHT}" role="img">`,
    `<title>${title}</title>`,
    `<style>${STYLE}</style>`,
    `<rect width="${WIDTH}" height="${HEIGHT}" rx="6"/>`,
    label(PLOT.left, 30, 'start', `${title} (lower is better)`),
    label((PLOT.left + PLOT.right) / 2, HEIGHT - 16, 'middle', `${axis} (both axes logarithmic)`),
    ...ticks.flatMap((ms) => [
      `<path class="grid" d="M${PLOT.left} ${y(ms)}H${PLOT.right}"/>`,
      label(PLOT.left - 12, y(ms) + 5, 'end', ms < 1000 ? `${ms} ms` : `${ms / 1000} s`),
    ]),
    ...rates.flatMap((rate) => [
      `<path class="grid" d="M${x(rate)} ${PLOT.top}V${PLOT.bottom}"/>`,
      label(x(rate), PLOT.bottom + 22, 'middle', rate.toLocaleString('en')),
    ]),
    ...series.flatMap(({ name, values }, index) => {
      const { color, width, dashes } = STROKES[index]
      const stroke = `fill="none" stroke="${color}" stroke-width="${width}" stroke-dasharray="${dashes}"`
      const points = values.map((ms, step) => [x(rates[step]), y(ms)])
      const legendY = PLOT.top + 10 + index * 26
      return [
        `<polyline ${stroke} points="${points.join(' ')}"/>`,
        ...points.map(([cx, cy]) => `<circle cx="${cx}" cy="${cy}" r="4" fill="${color}"/>`),
        `<path ${stroke} d="M${PLOT.right + 18} ${legendY}h30"/>`,
        label(PLOT.right + 56, legendY + 5, 'start', name),
      ]
    }),
    '</svg>\n',
  ].join('\n')
}

function decadesAround(values) {
  const first = Math.floor(Math.log10(Math.min(...values)))
  const last = Math.floor(Math.log10(Math.max(...values))) + 1
  return Array.from({ length: last - first + 1 }, (_, index) => 10 ** (first + index))
}

function logScale(ticks, from, to) {
  const span = Math.log(ticks.at(-1) / ticks[0])
  return (value) => Math.round(from + ((to - from) * Math.log(value / ticks[0])) / span)
}

function label(x, y, anchor, text) {
  return `<text x="${x}" y="${y}" text-anchor="${anchor}">${text}</text>`
}
