// Manual: docs/integrations/subscriptions.md
import { Controller, Headers, Module, Query, Sse, SseSignal } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { followBus } from 'resumable-bus'
import { catchError, defer, EMPTY, endWith, map, tap } from 'rxjs'
import { bus } from './bus.js'

@Controller()
class EventsController {
  @Sse('events')
  events(
    @Headers('last-event-id') header: string | undefined,
    @Query('lastEventId') query: string | undefined,
    @SseSignal() signal: AbortSignal,
  ) {
    return defer(() => followBus(bus, { cursor: header || query, signal })).pipe(
      map(({ cursor, frame }) => ({ id: cursor, data: frame })),
      endWith({ type: 'end', data: 'end' }),
      tap({ error: console.warn }),
      catchError(() => EMPTY),
    )
  }
}

@Module({ controllers: [EventsController] })
class AppModule {}

const app = await NestFactory.create(AppModule)
await app.listen(3000, '127.0.0.1')
