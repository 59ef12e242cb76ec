import KVBase
import KVCommand
import KVLeaderless
import KVWire
import TestSupport
import Testing

@testable import KVClientCore

/// A scan that advances from page to page fetches each record once.
@Suite struct ScanReadAheadTests {
  private func cluster(records: Int, valueBytes: Int, partitions: Int) -> FakeCluster {
    let cluster = FakeCluster(partitions: partitions)
    cluster.addQuorumKeyspace("ap")
    let value = Bytes([UInt8](repeating: 1, count: valueBytes))
    let version = Version(time: HybridTime(milliseconds: 5), replica: ReplicaID(node: NodeID(1)))
    for number in 0..<records {
      let key = Bytes("k\(100_000 + number)")
      cluster.data[key] = Record(version: LogIndex(1), value: value)
      cluster.quorum.values[key] = [VersionedValue(version, value, expiry: .zero)]
    }
    return cluster
  }

  private func keys(_ outcome: Outcome?) -> [Bytes]? {
    switch outcome {
    case .page(let page): page.records.map(\.key)
    case .keyPage(let page): page.records.map(\.key)
    default: nil
    }
  }

  private func scan(_ cluster: FakeCluster, _ start: ScanQuery, in keyspace: String = "default")
    throws -> [Bytes]
  {
    var query = start
    var found: [Bytes] = []
    repeat {
      let outcome = try #require(cluster.run(.scan(query), CallOptions(keyspace: keyspace)))
      let page = try #require(keys(outcome))
      #expect(page.count <= query.limit)
      found += page
      query.advance(past: outcome)
    } while query.token != nil
    return found
  }

  /// The limit of each scan request, and the number of records in its response.
  private func requests(_ cluster: FakeCluster) -> [(limit: Int, records: Int)] {
    let groups = Dictionary(grouping: cluster.data.keys) { Optional(cluster.group(of: $0)) }
    return cluster.received.compactMap { received in
      guard case .read(.scan(let scan)) = received.request.body else { return nil }
      let matching = groups[received.request.group, default: []].count { key in
        key >= scan.from && scan.to.map { key < $0 } ?? true
      }
      return (scan.limit, min(matching, scan.limit, cluster.pageLimit))
    }
  }

  @Test(arguments: [("default", false), ("default", true), ("ap", false)])
  func largeRecordsAreFetchedOnce(keyspace: String, descending: Bool) throws {
    let cluster = cluster(records: 60, valueBytes: 300_000, partitions: 8)
    cluster.pageLimit = 3
    let found = try scan(cluster, ScanQuery(descending: descending, limit: 1024), in: keyspace)
    #expect(found == cluster.data.keys.sorted { descending ? $0 > $1 : $0 < $1 })
    #expect(requests(cluster).map(\.records).reduce(0, +) == 60)
  }

  @Test(arguments: ["default", "ap"]) func smallRecordsNeedFewRequests(keyspace: String) throws {
    let cluster = cluster(records: 4000, valueBytes: 1, partitions: 8)
    #expect(try scan(cluster, ScanQuery(limit: 16), in: keyspace) == cluster.data.keys.sorted())
    let requests = requests(cluster)
    #expect(requests.map(\.records).reduce(0, +) == 4000)
    // Without read-ahead, each of the 250 pages needs a request per partition.
    #expect(requests.count <= 8 * 7)
  }

  @Test(.fullOnly) func requestsStopGrowingAtThePartitionsShare() throws {
    let cluster = cluster(records: 3200, valueBytes: 40_000, partitions: 64)
    cluster.pageLimit = 26
    _ = try scan(cluster, ScanQuery(limit: 16))
    // A share is 6 records, which is less than the 8 that a page of this size asks for.
    #expect(requests(cluster).map(\.limit).max() == 8)
  }

  @Test func aFailedPageCanBeRetriedAndATokenAloneContinues() throws {
    let cluster = cluster(records: 300, valueBytes: 1, partitions: 4)
    cluster.pageLimit = 5
    var query = ScanQuery(limit: 50)
    let first = try #require(cluster.run(.scan(query)))
    query.advance(past: first)
    cluster.script = { _, request in
      request.group == GroupID(2) ? .reply(FakeCluster.failure(.noQuorum)) : nil
    }
    let failed = try #require(cluster.run(.scan(query)))
    #expect(keys(failed) == nil)
    query.advance(past: failed)
    cluster.script = nil
    let rest = Array(cluster.data.keys.sorted().dropFirst(50))
    #expect(try scan(cluster, query) == rest)
    #expect(try scan(cluster, ScanQuery(limit: 7, token: query.token)) == rest)
    query.token = nil
    #expect(try scan(cluster, query).count == 300)
  }

  @Test func deletedKeysAreSkippedAcrossPages() throws {
    let cluster = cluster(records: 200, valueBytes: 1, partitions: 4)
    cluster.pageLimit = 3
    let all = cluster.data.keys.sorted()
    for key in all[20..<150] + all[190...] { cluster.quorum.values[key] = [] }
    let expected = Array(all[..<20]) + all[150..<190]
    #expect(try scan(cluster, ScanQuery(limit: 10), in: "ap") == expected)
  }

  @Test func partitionsThatRunLowAreRequestedTogether() {
    var merge = ScanMerge<ScannedRecord>(
      keyspace: KeyspaceID(1), query: ScanQuery(limit: 4), partitions: 0..<2, after: nil)
    func respond(_ pages: [String], more: Bool) -> [Int] {
      var asked: [Int] = []
      while let request = merge.nextRequest() { asked.append(request.partition) }
      for partition in asked {
        let page = pages[partition].map {
          ScannedRecord(key: Bytes("\($0)"), record: Record(version: LogIndex(1), value: ""))
        }
        let isValid = merge.receive(partition: partition, page, more: more)
        #expect(isValid)
      }
      return asked.sorted()
    }
    #expect(respond(["aceg", "bdfh"], more: true) == [0, 1])
    merge = merge.resumed(limit: 20)
    #expect(respond(["i", "j"], more: false) == [0, 1])
    #expect(merge.isDone && merge.records.compactMap(\.key.text).joined() == "abcdefghij")
  }
}
