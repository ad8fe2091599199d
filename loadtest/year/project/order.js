import Account from './account.js'

export default class Order extends Account {}
