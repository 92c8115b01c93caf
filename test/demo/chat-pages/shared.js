/** What the page of each framework needs beside its own markup. The server puts the user's ID into the HTML. */
import { isToolUIPart, lastAssistantMessageIsCompleteWithApprovalResponses } from 'ai'
import { ResumableChatTransport } from 'resumable-bus/ai-sdk'

const load = async (id) => (await fetch(`/api/chat/${id}`)).json()

export const createTransport = () => new ResumableChatTransport({ user: document.body.dataset.user, load })

export const options = { id: 'c', sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses }

export const textOf = (messages) =>
  messages.map(({ parts }) => parts.map(({ text = '' }) => text).join('')).join(' ')

export const approvalIn = (messages) =>
  messages.at(-1)?.parts.find((part) => isToolUIPart(part) && part.state === 'approval-requested')?.approval
    .id

export const question = () => ({ text: document.querySelector('input').value })

export const isBusy = (status) => status === 'submitted' || status === 'streaming'
