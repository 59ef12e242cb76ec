internal import KVBase
internal import KVCommand
internal import KVWire

/// The calls that manage a cut which several other calls share.
enum CutWork: Sendable {
  case open(keys: [Bytes])
  /// The step is `renew` or `release`.
  case notify(CutRequest.Step, ReadCut)
}

extension Call {
  /// Returns the first request of a multi-get, a scan or `CutWork.open`, or `nil` if the call uses
  /// neither a cut nor lifetimes.
  mutating func cutRequest(reader: UInt64) -> CutRequest? {
    guard mode == .cp, !keyspace.isInternal, !options.includesPending else { return nil }
    var request = CutRequest(.open, hold: .call, reader: reader)
    request.includesLifetimes = options.includesLifetimes
    request.countsKeys = options.countsKeys
    request.savesView = options.savesViews
    if case .cut = work {
      request.step = .locate
      request.hold = .scan
    } else if case .scan(let query) = work {
      request.hold = .scan
      if query.readAhead != nil, query.cut == nil { request.step = .uncut }
    }
    let level = options.consistency ?? .linearizable
    if !options.usesCut || level != .linearizable && level != .quorum { request.step = .uncut }
    return request.step == .uncut && !request.includesLifetimes ? nil : request
  }

  /// Makes a sub-call go to the node that has a claim, whether it leads or not.
  mutating func direct(to node: NodeID) {
    holder = node
    options.consistency = .stale
    options.maximumAge = nil
  }

  /// Returns the requests that pass a step on to the holders of a cut. They outlive this call, and
  /// nothing waits for them.
  func notices(_ step: CutRequest.Step, to cut: ReadCut, parent: CallRef) -> [Call] {
    var rest = step == .release ? cut.entries.filter(\.awaitsRelease) : cut.entries
    var notices: [Call] = []
    while let holder = rest.first?.holder {
      let own = Array(
        rest.filter { $0.holder == holder }.prefix(ScanCommand.maximumOtherPartitions))
      rest.removeAll { $0.holder == holder && $0.partition <= own[own.count - 1].partition }
      var request = CutRequest(step, hold: .scan, reader: cut.reader)
      if step == .renew { request.positions = own.positions }
      let partitions = own.map { Int($0.partition.rawValue) }
      var notice = Call(
        parent: parent, work: .step(on: partitions, of: cut.keyspace, cut.range), options: options,
        began: began, deadline: deadline, keyspace: cut.keyspace)
      notice.cut = CutRequest.Shared(request)
      notice.direct(to: holder)
      notices.append(notice)
    }
    return notices
  }
}

extension Work {
  /// Carries a step of a cut that reads no records.
  static func step(on partitions: [Int], of keyspace: KeyspaceID, _ range: KeyRange) -> Work {
    var scan = ScanCommand(
      keyspace: keyspace, from: range.from, to: range.to, descending: false, keysOnly: true,
      limit: 1)
    scan.otherPartitions = partitions.dropFirst().map { PartitionID(UInt16($0)) }
    return .page(scan, partition: partitions[0])
  }

  /// The partitions that a `page` requests.
  var pagePartitions: [Int] {
    guard case .page(let scan, let first) = self else { return [] }
    return [first] + scan.otherPartitions.map { Int($0.rawValue) }
  }

  /// The same request for only one of its partitions.
  func restricted(to partition: Int) -> Work {
    guard case .page(var scan, _) = self else { return self }
    scan.otherPartitions = []
    scan.mergedPage = nil
    return .page(scan, partition: partition)
  }
}

extension Failure {
  static var scanExpired: Failure {
    Failure(
      .aborted, .scanExpired, notStarted: true,
      "scan expired: the nodes no longer have the state of its earlier pages, so further pages "
        + "could show part of a transaction; start the scan again")
  }
}
