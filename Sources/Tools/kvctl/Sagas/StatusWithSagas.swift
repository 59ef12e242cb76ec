internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The output of `kvctl status`: the cluster's status, followed by the sagas that need an operator.
struct StatusWithSagas: ClusterListing {
  private static let maximumNamed = 10
  /// Only a scan of all retained sagas finds the stuck ones. No page is requested after this time.
  private static let searchTime = Duration.seconds(1)

  private let status: ClusterStatus
  private var count = 0
  private var ids: [String] = []
  private var isComplete = false
  private var isPermitted = true

  init(_ status: ClusterStatus, _ client: Client, _ options: CallOptions) async {
    self.status = status
    isPermitted = await Self.mayListSagas(status, client, options)
    guard isPermitted else { return }
    var options = options
    options.keyspace = KeyspaceDescriptor.sagas.name
    if status.leaders.contains(nil) { options.consistency = .stale }
    var query = ScanQuery(limit: Limits.pageRecords)
    let end = ContinuousClock.now + Self.searchTime
    repeat {
      let outcome = await client.perform(.scan(query), options)
      guard case .page(let page) = outcome,
        let sagas = try? page.records.map({ try Client.saga($0.record) })
      else { return }
      let stuck = sagas.filter { $0.state == .stuck }.map(\.id)
      count += stuck.count
      ids += stuck.prefix(Self.maximumNamed - ids.count)
      isComplete = page.next == nil
      query.advance(past: outcome)
    } while !isComplete && ContinuousClock.now < end
  }

  /// Asking first keeps a monitor's `kvctl status` from adding a denial to the audit log.
  private static func mayListSagas(
    _ status: ClusterStatus, _ client: Client, _ options: CallOptions
  ) async -> Bool {
    guard status.view.map.version >= .second,
      let node = status.rows.first(where: { $0.report != nil })?.node.node,
      case .access(let report) = await client.perform(.access(node, .caller), options),
      report.table.isEnabled, let user = report.table.user(report.caller)
    else { return true }
    return user.roles.contains(Role.admin)
  }

  func text(width: Int) -> String {
    var lines: [String] = []
    if count > 0 {
      let names = ids.joined(separator: ", ") + (count > ids.count ? ", …" : "")
      lines.append(
        "\(Measure.counted(count, "stuck saga")): \(names). Run 'kvctl saga ls --stuck' for the"
          + " reasons.")
    }
    if !isPermitted {
      lines.append("Stuck sagas are shown only to the role admin.")
    } else if !isComplete {
      lines.append("The search for stuck sagas is incomplete; run 'kvctl saga ls --stuck'.")
    }
    return status.text(width: width) + TextLayout.sentences(lines, width: width)
  }

  func json() -> JSON {
    guard case .object(let members) = status.json() else { return status.json() }
    let stuck = JSON.object([
      "count": .integer(Int64(count)), "ids": .array(ids.map(JSON.text)),
      "complete": .bool(isComplete),
    ])
    return .object(members + [.init("stuck_sagas", stuck)])
  }
}
