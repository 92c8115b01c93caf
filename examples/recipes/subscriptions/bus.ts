// Manual: docs/integrations/subscriptions.md
import { EventBus, type EventOf, type FollowedItem } from 'resumable-bus'

type Events = { message: { text: string } }
export type AppEvent = EventOf<Events>
export type AppFrame = FollowedItem<AppEvent>['frame']

export const bus = new EventBus<Events>()
