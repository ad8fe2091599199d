import { workerFromNode } from 'aries'

export default workerFromNode(async () => (await import('./chat-server.js')).server)
