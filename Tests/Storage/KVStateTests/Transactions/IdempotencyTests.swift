import KVBase
import KVCommand
import KVState
import Testing

@Suite struct IdempotencyTests {
  private let replica: TransactionReplica
  private static let increment = TransactionOperation.mutate("n", .add(delta: 1), .standard)

  init() throws {
    var limits = ReplicaLimits()
    limits.idempotencyKeys = 3
    replica = try TransactionReplica(limits: limits, version: .third)
  }

  private func command(
    _ key: Bytes, _ operations: [TransactionOperation] = [increment], user: Bytes = "ann",
    fingerprint: UInt64 = 7
  ) -> CommandBody {
    var transaction = Transaction(then: operations)
    transaction.idempotencyKey = IdempotencyKey(
      user: user, key: key, fingerprint: fingerprint, milliseconds: 100)
    return .transaction(transaction)
  }

  @Test func aKeyRunsOncePerUserUntilItExpires() throws {
    let first = try replica.apply(command("k"))
    try replica.restart()
    let copy = try TransactionReplica(version: .third)
    try copy.installSnapshot(of: replica)
    copy.log = replica.log
    for node in [replica, copy] {
      #expect(try node.apply(command("k")) == first && node.changes.isEmpty)
      #expect(
        try node.apply(command("k", fingerprint: 8)) == .transactionRefused(.idempotencyKeyReused))
      try node.apply(command("k", user: "bob"))
      try node.apply(command("k"), after: 99)
      #expect(try node.get("n")?.value == "2")
      try node.apply(command("k"), after: 1)
      #expect(try node.get("n")?.value == "3")
      try node.apply(.expireDue, after: 100)
      #expect(try node.rows().map(\.key) == ["n"])
    }
  }

  @Test func twoEntriesOfOneBatchRunOnce() throws {
    let results = try replica.apply((0..<2).map { _ in replica.log.append(command("k"), .none) })
    #expect(try results[0] == results[1] && replica.get("n")?.value == "1")
  }

  /// A delayed first attempt must not take effect after a retry has reported a failure.
  @Test func aFailedOperationIsStored() throws {
    let withdrawal = command("k", [.mutate("n", .add(delta: -1, minimum: 0), .standard)])
    let failure = CommandResult.transactionFailed(
      succeeded: true, operation: 0, .outOfBounds(current: 0))
    #expect(try replica.apply(withdrawal) == failure)
    try replica.run([Self.increment])
    #expect(try replica.apply(withdrawal) == failure)
  }

  @Test func largeResultsAreNotStored() throws {
    let value = Bytes([UInt8](repeating: 7, count: 9000))
    let request = command("k", [.put("v", value), .get("v")])
    guard case .transaction(var first) = try replica.apply(request), first.results?.count == 2
    else { throw StorageError.misuse("the transaction did not run") }
    first.results = nil
    #expect(try replica.apply(request) == .transaction(first))
  }

  @Test func aFullTableRefusesInsteadOfEvicting() throws {
    let first = try replica.apply(command("a"))
    // A claim and a write with the same key have separate rows.
    try replica.apply(command("b", []))
    try replica.apply(command("b"))
    #expect(try replica.apply(command("c")) == .transactionRefused(.tooManyIdempotencyKeys))
    #expect(try replica.apply(command("a")) == first && replica.get("n")?.value == "2")
    try replica.apply(.expireDue, after: 100)
    for key: Bytes in ["c", "d", "e"] { try replica.apply(command(key)) }
    #expect(try replica.get("n")?.value == "5")
    try replica.apply(.dropKeyspaceRecords(.default))
    #expect(try replica.rows().isEmpty && replica.nextDeadline == nil)
  }

  @Test func theUpgradeLiftsTheLimitAndKeepsTheKeys() throws {
    let first = try replica.apply(command("a"))
    for key: Bytes in ["b", "c"] { try replica.apply(command(key)) }
    try replica.apply(.version(.sixth), after: 50)
    for key: Bytes in ["d", "e", "f", "g"] { try replica.apply(command(key)) }
    guard case .transaction(var repeated) = first else { throw StorageError.misuse("\(first)") }
    repeated.elapsedMilliseconds = 50
    #expect(try replica.apply(command("a")) == .transaction(repeated))
    #expect(try replica.get("n")?.value == "7")
    try replica.apply(.expireDue, after: 50)
    #expect(try replica.rows().count { $0.keyspace == .idempotencyKeys } == 4)
    try replica.apply(.expireDue, after: 50)
    #expect(try replica.rows().map(\.key) == ["n"])
  }

  @Test(arguments: [true, false]) func aRestoreKeepsTheKeys(hasIndex: Bool) throws {
    let first = try replica.apply(command("k"))
    var page = BackupPage()
    for row in try replica.rows() where hasIndex || row.keyspace != .deadlines { page.append(row) }
    #expect(page.rows.allSatisfy { $0.owner == .default })
    #expect(RestoredRows.requiredVersion(of: page) == .third)
    let restored = try TransactionReplica(version: .third)
    let activation = RestoreEntry.Activation(
      versionBase: 100, logTimeMilliseconds: 0, elapsedMilliseconds: 0, dropped: [])
    for step in [RestoreEntry.Step.lock, .rows(page.encoded), .activate(activation)] {
      try restored.apply(.restore(RestoreEntry(Epoch(1), step)))
    }
    #expect(try restored.rows() == replica.rows() && restored.apply(command("k")) == first)
    try restored.apply(.expireDue, after: 100)
    #expect(try restored.rows().map(\.key) == ["n"])
  }

  @Test func aGroupAtTheSecondVersionStoresNothing() throws {
    let old = try TransactionReplica()
    #expect(try old.apply(command("k")) == .transactionRefused(.idempotencyKeysUnsupported))
    #expect(try old.rows().isEmpty)
  }

  @Test func theRowsKeepTheirFormat() throws {
    try replica.apply(command("k", []))
    let rows = try replica.rows().flatMap { [$0.key.hexadecimal, $0.value.hexadecimal] }
    let expected = [
      "00000001", "01000000000000000200000000000000000000000000000001", "00000001010003616e6e6b",
      "0200000000000000020000000000000064000000000000000000000000000000071d0000000000000002"
        + "0100000000000000000100000000",
      "0200000001000000000000006400000001010003616e6e6b", "0100000000000000000000000000000000",
    ]
    #expect(rows == expected)
  }
}
