/* A session's mode has two forms, `modes` and a config option. Agents that have both often report a change in only one. */

import { type Fields, fieldsOf, listOf } from './messages.ts'

/** The config option that is the mode, in a result or an update. */
function modeOptionIn({ configOptions }: Fields): Fields | undefined {
  const options = listOf(configOptions).filter(
    (option) => option.category === 'mode' || idOf(option) === 'mode',
  )
  return options.find((option) => idOf(option) === 'mode') ?? options[0]
}

export function modeOptionId(fields: Fields): unknown {
  return idOf(modeOptionIn(fields) ?? {}) ?? 'mode'
}

/** The mode that a result or an update reports, once for each form that it has. */
export function modesIn(fields: Fields): string[] {
  const modes = [
    modeOptionIn(fields)?.currentValue,
    fieldsOf(fields.modes).currentModeId,
    fields.currentModeId,
  ]
  return modes.filter((mode) => typeof mode === 'string')
}

/** Sets both forms of a result to `mode`. One that offers only other modes means something else, and stays. */
export function withMode(result: Fields, mode: string | undefined): Fields {
  if (mode === undefined) return result
  const modes = fieldsOf(result.modes)
  // An update or a `session/set_mode` leaves `modes` without a list if the agent has only the option.
  const offered = modes.availableModes ?? (modes.currentModeId ? [{ id: mode }] : [])
  const option = modeOptionIn(result)
  const choices = listOf(option?.options).flatMap((entry) => [entry, ...listOf(entry.options)])
  return {
    ...result,
    ...(listOf(offered).some(({ id }) => id === mode) && {
      modes: { ...modes, currentModeId: mode },
    }),
    ...(choices.some(({ value }) => value === mode) && {
      configOptions: listOf(result.configOptions).map((each) =>
        each === option ? { ...each, currentValue: mode } : each,
      ),
    }),
  }
}

/** The updates that report the mode of a result, one for each form that it has. */
export function modeUpdates(result: Fields): Fields[] {
  const { currentModeId } = fieldsOf(result.modes)
  return [
    ...(currentModeId === undefined ? [] : [{ sessionUpdate: 'current_mode_update', currentModeId }]),
    ...(modeOptionIn(result)
      ? [{ sessionUpdate: 'config_option_update', configOptions: result.configOptions }]
      : []),
  ]
}

function idOf({ configId, id }: Fields): unknown {
  return configId ?? id
}
