import { workerFromNode } from 'aries'

export default workerFromNode(async () => (await import('./server.js')).server)
