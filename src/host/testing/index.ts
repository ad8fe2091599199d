/** The public API of `aries/testing`: runs workers in the process of a test. */
export type { TestClient, TestTcpClient } from './clients.ts'
export { type TestClasses, type TestOptions, type TestWorker, TestWorkers } from './test-workers.ts'
