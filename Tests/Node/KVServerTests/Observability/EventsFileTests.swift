import Foundation
import KVBase
import KVFiles
import TestSupport
import Testing

@Suite(.ownProcess) struct EventsFileTests {
  /// Each line is valid JSON, regardless of the characters in a note.
  @Test func aNoteRoundTrips() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/file"
    let text = "a \"quoted\" path\\, a line\nand \u{1}"
    try EventsFile(path: path, node: NodeID(2)).append(
      .note(.warning, text), wallMilliseconds: 1000)
    let line = try String(contentsOfFile: path, encoding: .utf8)
    #expect(line.hasSuffix("\n") && line.split(separator: "\n").count == 1)
    let event = try JSON(parsing: line.utf8)
    #expect(event["text"] == .text(text))
    #expect(event["node"] == .integer(2) && event["event"] == .text("note"))
  }

  @Test func anAntiEntropyRoundRecordsItsCost() throws {
    let temporary = try TemporaryDirectory()
    let path = temporary.path + "/file"
    try EventsFile(path: path, node: NodeID(2)).append(
      .round(PartitionID(7), keys: 3, records: 1, bytes: 400, milliseconds: 12),
      wallMilliseconds: 1000)
    let event = try JSON(parsing: try String(contentsOfFile: path, encoding: .utf8).utf8)
    let members = ["partition": 7, "keys": 3, "records": 1, "bytes": 400, "duration_ms": 12]
    for (name, value) in members { #expect(event[name] == .integer(Int64(value))) }
  }
}
