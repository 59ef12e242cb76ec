import KVBase
import KVCommand
import KVLeaderless
import KVWire

/// The steps of a restore that have fields, for the golden bytes of requests.
enum RestoreSamples {
  static let requests: [(name: String, request: Request)] = [
    ("restore-start", restore(.start(backup: 9, versionBase: 258))),
    ("restore-install", restore(.install([.sagas], dropped: [KeyspaceID(2)], next: KeyspaceID(3)))),
    ("restore-rows", restore(.rows("page"))),
    (
      "restore-activate",
      restore(
        .activate(
          .init(versionBase: 258, logTimeMilliseconds: 7, elapsedMilliseconds: 5, dropped: [])))
    ),
    ("restore-stage", restore(.stage(.sagas))),
    ("restore-open", restore(.open(KeyspaceID(3)))),
    ("restore-seal", restore(.seal(KeyspaceID(3), version: 258))),
    ("restore-publish", restore(.publish(KeyspaceID(3)))),
    ("restore-stage-replacement", restore(.stageReplacement(.sagas, replaced: KeyspaceID(2)))),
    ("restore-inspect", restore(.inspect(KeyspaceID(2)))),
    ("restore-begin-swap", restore(.beginSwap)),
    ("restore-fence", restore(.fence(.init(.default, successor: .sagas, refusesReads: true)))),
    ("restore-ap-writes", Request(.restore(.apWrites(attempt: Epoch(2), "p")), group: GroupID(1))),
    ("restore-ap-rows", Request(.restore(.apRows(attempt: Epoch(2), "page")), group: GroupID(1))),
    (
      "restore-ap-end",
      Request(
        .restore(
          .apEnd(
            attempt: Epoch(2), stable: HybridTime(3), clock: HybridTime(4),
            PurgePoints(impliedBy: HybridTime(3)))), group: GroupID(1))
    ),
  ]

  private static func restore(_ step: RestoreEntry.Step) -> Request {
    Request(.restore(.entry(RestoreEntry(Epoch(2), step))), group: GroupID(1))
  }
}
