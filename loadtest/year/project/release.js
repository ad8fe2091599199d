/** Each push replaces this file. A bad release throws here, or returns `wrong`. */
export const answer = () => 'right'
