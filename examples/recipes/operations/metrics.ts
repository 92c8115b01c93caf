// Manual: docs/production/operations.md
import { metrics } from '@opentelemetry/api'
import type { BusRegistry } from 'resumable-bus'

const COUNTERS = ['published', 'received', 'rejected', 'refused', 'evicted', 'warned', 'resyncs'] as const
const GAUGES = ['buses', 'subscribers', 'totalBytes', 'backendAvailable'] as const

export function exportMetrics(rooms: Pick<BusRegistry, 'stats'>) {
  const meter = metrics.getMeter('resumable-bus')
  const instruments = new Map([
    ...COUNTERS.map((name) => [name, meter.createObservableCounter(`bus.${name}`)] as const),
    ...GAUGES.map((name) => [name, meter.createObservableGauge(`bus.${name}`)] as const),
  ])
  meter.addBatchObservableCallback(
    (result) => {
      const stats = rooms.stats()
      for (const [name, instrument] of instruments) result.observe(instrument, Number(stats[name]))
    },
    [...instruments.values()],
  )
}
