import { fromNode } from 'aries'
import { app } from './app.js'

export default fromNode(app)
