import Plain from './plain.ts'

export default class Durable extends Plain {
  static readonly sessions = 'durable'
}
