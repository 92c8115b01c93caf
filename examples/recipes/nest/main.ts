// Manual: docs/integrations/frameworks.md
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { BeforeApplicationShutdown, OnApplicationShutdown } from '@nestjs/common'
import {
  BadRequestException,
  Body,
  Controller,
  Get,
  Injectable,
  Module,
  Post,
  Req,
  Res,
} from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { EventBus } from 'resumable-bus'
import { serveSse } from 'resumable-bus/node'

@Injectable()
class EventsService implements BeforeApplicationShutdown, OnApplicationShutdown {
  readonly bus = new EventBus<{ message: string }>()
  readonly stop = new AbortController()

  beforeApplicationShutdown() {
    this.stop.abort()
  }

  onApplicationShutdown() {
    return this.bus.close()
  }
}

@Controller('events')
class EventsController {
  constructor(private readonly events: EventsService) {}

  @Get()
  stream(@Req() req: IncomingMessage, @Res() res: ServerResponse) {
    return serveSse(this.events.bus, req, res, { signal: this.events.stop.signal })
  }

  @Post()
  publish(@Body('text') text: unknown) {
    if (typeof text !== 'string' || text.length > 1000) throw new BadRequestException()
    this.events.bus.publish({ type: 'message', data: text })
  }
}

@Module({ controllers: [EventsController], providers: [EventsService] })
class AppModule {}

async function main() {
  const app = await NestFactory.create(AppModule)
  app.enableShutdownHooks()
  await app.listen(3000, '127.0.0.1')
}

void main()
