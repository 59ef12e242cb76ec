internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVEtcdWire

/// A stream of LeaseKeepAlive. It has one renewal in flight, so its responses stay in order.
final class KeepAliveStream: StreamHandler {
  fileprivate let call: EtcdCall
  fileprivate let store: CallerStore
  /// The IDs that have no response yet.
  fileprivate var ids: [HistoryLeaseID] = [] { didSet { call.backlog = ids.count } }
  private var hasInputEnded = false

  init(_ call: EtcdCall, _ store: CallerStore) {
    self.call = call
    self.store = store
  }

  func receive(_ request: Bytes) throws(EtcdError) {
    ids.append(HistoryLeaseID(try ProtoMessage(request).integer(1)))
    if ids.count == 1 { call.service.renewals.add(self) }
  }

  func endInput() {
    hasInputEnded = true
    if ids.isEmpty { call.finish(nil) }
  }

  /// A lease that has ended gets the time to live 0.
  fileprivate func renewed(
    first count: Int, seconds: [HistoryLeaseID: Int64], _ header: ResponseHeader
  ) {
    guard call.isOpen else { return }
    for id in ids.prefix(count) {
      call.transport.send(header.response(lease: id, seconds: seconds[id] ?? 0))
    }
    ids.removeFirst(count)
    if !ids.isEmpty { call.service.renewals.add(self) } else if hasInputEnded { call.finish(nil) }
  }
}

/// Combines the renewals of one event loop iteration into one request for each credential.
final class LeaseRenewals: @unchecked Sendable {
  private var waiting: [ObjectIdentifier: [KeepAliveStream]] = [:]

  fileprivate func add(_ stream: KeepAliveStream) {
    let store = stream.store
    let client = ObjectIdentifier(stream.store.client)
    // The task starts after the iteration's input has been read.
    if waiting[client] == nil { stream.call.run { await self.renew(with: store) } }
    waiting[client, default: []].append(stream)
  }

  private func renew(with store: CallerStore) async {
    var ids: Set<HistoryLeaseID> = []
    var batch: [(stream: KeepAliveStream, count: Int)] = []
    for stream in waiting.removeValue(forKey: ObjectIdentifier(store.client)) ?? [] {
      let taken = stream.ids.prefix(HistoryLimits.leases - ids.count)
      ids.formUnion(taken)
      if taken.isEmpty { add(stream) } else { batch.append((stream, taken.count)) }
    }
    do {
      let reply = try await store.send(.renew(ids.sorted()))
      guard case .leases(let leases) = reply.body else { throw EtcdError.unexpectedReply }
      let seconds = Dictionary(leases.map { ($0.id, $0.seconds) }, uniquingKeysWith: max)
      for (stream, count) in batch { stream.renewed(first: count, seconds: seconds, reply.header) }
    } catch {
      for (stream, _) in batch { stream.call.finish(EtcdError(any: error)) }
    }
  }
}
