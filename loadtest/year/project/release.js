/** Each push replaces this file. A bad release throws here, or returns `wrong` for all keys or for some. */
export const answer = (_key) => 'right'
