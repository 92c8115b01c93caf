/* The PostgreSQL and Redis drivers amend and delete a state with their request for `swapState`, and these values as the expected JSON. */

export const AMEND = '+'
export const DELETE = '-'
