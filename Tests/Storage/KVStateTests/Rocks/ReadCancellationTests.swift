import Foundation
import KVBase
import KVRocks
import KVState
import TestSupport
import Testing

@Suite struct ReadCancellationTests {
  /// The scan would otherwise continue through the rows that a range tombstone covers.
  @Test(arguments: [false, true]) func aScanStopsAtTheNextRow(hasDeletedRange: Bool) throws {
    let directory = try TemporaryDirectory()
    let store = try RocksStore(path: directory.url.path)
    for number in 100..<200 { try store.put(Bytes("k\(number)"), "v") }
    if hasDeletedRange { try store.write { $0.deleteRange(from: "k103", to: "l") } }
    let view = try store.makeView()
    let cancellation = ReadCancellation()
    view.observe(cancellation)
    var rows = 0
    let result: Void? = try ReadCancellation.attempt { () throws(StorageError) in
      try view.scan(from: "k", to: "l", descending: false) { _, _ in
        rows += 1
        if rows == 3 { cancellation.cancel() }
        return true
      }
    }
    #expect(result == nil && rows == 3)
    #expect(throws: StorageError.self) { try view.get("k100") }
    #expect(throws: StorageError.self) {
      try view.scan(from: "x", to: "y", descending: false) { _, _ in true }
    }
  }

  @Test func aScanWithSharedBuffersStopsAtTheNextBlock() throws {
    let directory = try TemporaryDirectory()
    let store = try RocksStore(path: directory.url.path)
    for number in 100..<200 { try store.put(Bytes("k\(number)"), "v") }
    let view = try store.makeView(forScansOf: 1)
    let cancellation = ReadCancellation()
    view.observe(cancellation)
    var rows = 0
    let result: Void? = try ReadCancellation.attempt { () throws(StorageError) in
      try view.scan(from: "k", to: "l", descending: false) { _, _ in
        rows += 1
        if rows == 4 { cancellation.cancel() }
        return true
      }
    }
    #expect(result == nil && rows == 1 + 2 + 4)
  }

  @Test func otherErrorsAreNotHidden() {
    #expect(throws: StorageError.io("failed")) {
      try ReadCancellation.attempt { () throws(StorageError) -> Int in throw .io("failed") }
    }
  }
}
