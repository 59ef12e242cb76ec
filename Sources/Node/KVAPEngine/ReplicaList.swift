internal import KVBase

/// A list of replicas that allocates no memory for up to three elements.
struct ReplicaList: RandomAccessCollection, MutableCollection, Sendable {
  private static var inlineCount: Int { 3 }

  private var inline = (ReplicaID(rawValue: 0), ReplicaID(rawValue: 0), ReplicaID(rawValue: 0))
  private var rest: [ReplicaID] = []
  private(set) var endIndex = 0

  init() {}

  init(_ replicas: [ReplicaID]) { for replica in replicas { append(replica) } }

  var startIndex: Int { 0 }

  subscript(at: Int) -> ReplicaID {
    get {
      precondition(at < endIndex, "index \(at) is outside a list of \(endIndex) replicas")
      return switch at {
      case 0: inline.0
      case 1: inline.1
      case 2: inline.2
      default: rest[at - Self.inlineCount]
      }
    }
    set {
      precondition(at < endIndex, "index \(at) is outside a list of \(endIndex) replicas")
      switch at {
      case 0: inline.0 = newValue
      case 1: inline.1 = newValue
      case 2: inline.2 = newValue
      default: rest[at - Self.inlineCount] = newValue
      }
    }
  }

  @inline(__always)
  func contains(_ replica: ReplicaID) -> Bool {
    endIndex > 0 && inline.0 == replica || endIndex > 1 && inline.1 == replica
      || endIndex > 2 && inline.2 == replica || endIndex > 3 && rest.contains(replica)
  }

  mutating func append(_ replica: ReplicaID) {
    endIndex += 1
    if endIndex > Self.inlineCount { rest.append(replica) } else { self[endIndex - 1] = replica }
  }

  mutating func prepend(_ replica: ReplicaID) {
    append(replica)
    for at in (1..<endIndex).reversed() { self[at] = self[at - 1] }
    self[0] = replica
  }
}
