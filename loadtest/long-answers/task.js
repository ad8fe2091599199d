import { respond } from './answer.js'

export default (request) => respond(request)
