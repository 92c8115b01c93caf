import { Mongoose } from 'mongoose'
import { DataTypes, Model, Sequelize } from 'sequelize'
import { expect, it } from 'vitest'
import { type BusEvent, EventBus } from '../../src/index.ts'
import { formatSseFrame } from '../../src/wire/sse/index.ts'
import { Row, SHOWN } from '../support/bus/row.ts'

const { columns } = new Row()
const hide = ({ token, ...shown }: Record<string, unknown>) => shown
const typed = <Type>(type: Type) => ({ type: { type }, data: { type }, path: { type }, token: { type } })

function sequelizeRow(): unknown {
  class Invitation extends Model {
    override toJSON() {
      return hide(super.toJSON())
    }
  }
  Invitation.init(typed(DataTypes.TEXT), { sequelize: new Sequelize({ dialect: 'postgres' }) })
  return Invitation.build({ id: 1, ...columns })
}

function mongooseDocument(): unknown {
  const mongoose = new Mongoose({ autoCreate: false, autoIndex: false })
  const schema = new mongoose.Schema(
    { id: Number, ...typed(String) },
    { _id: false, toJSON: { transform: (_, json) => hide(json) } },
  )
  return new (mongoose.model('Invitation', schema))({ id: 1, ...columns })
}

it.each([sequelizeRow, mongooseDocument])(
  'a $name is published and formatted without its hidden column',
  (create) => {
    const row = create() as BusEvent
    const event = new EventBus().publish(row) as BusEvent
    expect(event).toEqual({ id: 1, ...SHOWN })
    expect(formatSseFrame(row)).toBe(formatSseFrame(event))
  },
)
