import KVBase
import KVCommand
import Testing

@Suite struct TransactionContractTests {
  private func decodes(_ transaction: Transaction) -> Bool {
    let command = Command(session: .none, body: .transaction(transaction))
    return (try? Command(decoding: bytes(command.encode))) == command
  }

  @Test func theLimitsAreCheckedWhenATransactionIsDecoded() {
    let gets = [TransactionOperation](repeating: .get("k"), count: TransactionLimits.operations)
    let grant = TransactionOperation.grantLease(anchor: "a", milliseconds: 1, member: nil)
    let large = Bytes([UInt8](repeating: 1, count: Limits.valueBytes))
    let put = TransactionOperation.mutate("k", .put(value: large), .standard)
    #expect(decodes(Transaction(then: gets, otherwise: gets)))
    #expect(decodes(Transaction(then: [grant, put], otherwise: [grant])))
    let invalid: [[TransactionOperation]] = [
      gets + [.get("k")], [grant, grant], [put, put], [.get("")],
      [.setLifetime("k", .timeToLive(milliseconds: 0))],
      [.setLifetime("k", .timeToLive(milliseconds: .max))],
      [.range(KeyRange(prefix: "k"), limit: 0, descending: false, keysOnly: false)],
      [.grantLease(anchor: large[0..<Limits.keyBytes], milliseconds: 1, member: "")],
    ]
    for (at, operations) in invalid.enumerated() {
      #expect(!decodes(Transaction(then: operations)), "sample \(at)")
    }
    for keyspace in [KeyspaceID.sagas, .sagaState, .leases, .deadlines] {
      #expect(!decodes(Transaction(keyspace: keyspace, then: [.get("k")])))
    }
  }

  @Test func resultsCannotBeNestedWithoutBound() {
    let inner = CommandResult.transactionFailed(succeeded: true, operation: 0, .done)
    var reader = ByteReader(
      bytes(CommandResult.transactionFailed(succeeded: true, operation: 0, inner).encode))
    #expect(throws: WireError.self) { try CommandResult(from: &reader) }
  }

  @Test func comparisonsHandleAbsentRecordsAndText() {
    func holding(_ operand: Comparison.Operand, _ value: Bytes?) -> [Comparison.Relation] {
      let record = value.map { Record(version: LogIndex(5), value: $0) }
      return Comparison.Relation.allCases.filter {
        Comparison("k", $0, operand).holds(for: record, rules: .fifth) == true
      }
    }
    #expect(holding(.version(.zero), nil) == [.equal, .lessOrEqual, .greaterOrEqual])
    #expect(holding(.version(LogIndex(6)), "v") == [.notEqual, .less, .lessOrEqual])
    #expect(holding(.value(""), nil) == [.notEqual])
    #expect(holding(.value("9"), "10") == [.notEqual, .less, .lessOrEqual])
    #expect(holding(.number(9), "10") == [.notEqual, .greater, .greaterOrEqual])
    #expect(holding(.number(0), nil) == [.equal, .lessOrEqual, .greaterOrEqual])
    #expect(holding(.number(0), "text") == [.notEqual])
  }

  @Test func decimalNumbersAreOrderedExactly() throws {
    let ascending: [[Bytes]] = [
      ["-1e999"], ["-9223372036854775809"], ["-60", "-6E+1"], ["-9"], ["-0.5", "-.50"],
      ["0", "-0", "+0.0", "0e9"], ["1e-999"], ["0.1"], ["0.10000000000000000001"],
      ["9", "009", "9."],
      ["59.95"], ["60", "600e-1", "0.06e3"], ["9007199254740992"], ["9007199254740993"], ["1e999"],
    ]
    let ranked = try ascending.enumerated().flatMap { rank, texts in
      try texts.map { (rank: rank, number: try #require(DecimalNumber($0))) }
    }
    for a in ranked {
      for b in ranked {
        #expect((a.number < b.number) == (a.rank < b.rank))
        #expect((a.number == b.number) == (a.rank == b.rank))
      }
    }
    let others: [Bytes] = [
      "", "-", ".", "e1", "1e", "9\n", " 9", "+-1", "0x10", "1,5", "nan", "1e9999999999999999",
    ]
    #expect(others.compactMap(DecimalNumber.init).isEmpty)
  }

  @Test(arguments: [Comparison.Operand.number(60), .decimal("6e1")])
  func onlyNumbersCanBeOrderedAsNumbers(operand: Comparison.Operand) {
    func holds(_ value: Bytes, _ relation: Comparison.Relation) -> Bool? {
      Comparison("k", relation, operand).holds(
        for: Record(version: .zero, value: value), rules: .sixth)
    }
    #expect(holds("9", .greaterOrEqual) == false && holds("100", .greaterOrEqual) == true)
    #expect(holds("59.5", .less) == true && holds("60.0", .equal) == true)
    #expect(holds("99999999999999999999", .greater) == true)
    #expect(holds("text", .less) == nil && holds("", .greaterOrEqual) == nil)
    #expect(holds("text", .equal) == false && holds("text", .notEqual) == true)
    #expect(
      Comparison("k", .less, operand).holds(for: nil, rules: .sixth) == (operand == .number(60)))
  }

  @Test func theMeanTimeToLiveCoversBothKindsOfDeadline() {
    var summary = DatabaseSummary()
    summary.uncounted = nil
    summary.replace("a", deadline: nil, by: 110)
    summary.replace("b", deadline: nil, by: ExpiryDeadline(wallMilliseconds: 5030))
    #expect(summary.meanTimeToLive(at: GroupTime(elapsed: 100, wall: 5000)) == 20)
    summary.replace("b", deadline: ExpiryDeadline(wallMilliseconds: 5030), by: nil)
    #expect(summary.meanTimeToLive(at: GroupTime(elapsed: 100, wall: 5000)) == 10)
  }

  @Test func memberKeysSortByTheirNumbers() {
    let keys = [9, 10, 255, 256, UInt64.max].map { LeaseID(anchor: "a/", number: $0).memberKey }
    #expect(keys == keys.sorted() && keys[1] == "a/000000000000000a")
  }

  @Test func pinnedKeyspacesNeedTheSecondVersionAndAreSpread() throws {
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
    var map = ClusterMap(forming: 1, members: [], replicaSets: [set, set, set], defaultMode: .cp)
    map.version = .first
    #expect(map.apply(.createPinnedKeyspace(name: "a")) == .transactionRefused(.oldVersion))
    map.version = .second
    for name in ["a", "b", "c"] { _ = map.apply(.createPinnedKeyspace(name: name)) }
    #expect(map.keyspaces.map(\.pinnedPartition?.rawValue) == [nil, 0, 1, 0])
    var reader = ByteReader(bytes(map.encode))
    #expect(try ClusterMap(from: &reader) == map)
    map.keyspaces[1].pinnedPartition = PartitionID(2)
    reader = ByteReader(bytes(map.encode))
    #expect(throws: WireError.self) { try ClusterMap(from: &reader) }
  }
}
