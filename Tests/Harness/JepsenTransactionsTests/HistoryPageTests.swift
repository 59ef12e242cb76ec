import JepsenHistory
import JepsenReport
import Testing

@Suite struct HistoryPageTests {
  @Test func aLongHistoryIsCutAroundItsWitness() throws {
    let line = #"{"process":0,"op":"read","key":"k","value":1,"start_ns":0,"end_ns":0,"ok":true}"#
    var recorded = try HistoryReader.read(Array(line.utf8))
    let count = HistoryPage.maximumOperations + 10
    recorded.positions = Array(repeating: recorded.positions[0], count: count)
    recorded.operations = (0..<UInt64(count)).map {
      HistoryOperation(
        process: 0, kind: .read, key: "k", startNanoseconds: $0, endNanoseconds: $0, outcome: .ok)
    }
    let witness = Witness(key: "k", operations: [recorded.operations[count - 1]], explanation: [])
    let verdict = Verdict("check", .violated, method: "", text: "", witness: witness)
    let page = HistoryPage(title: "", recorded, verdict, notes: []).html
    let rows = page.utf8.split(separator: 10).map {
      String(decoding: $0.suffix(120), as: UTF8.self)
    }
    .filter { $0.hasSuffix(#""k"],"#) || $0.hasSuffix(#""k"]]</script>"#) }
    #expect(rows.count == HistoryPage.maximumOperations)
    #expect(rows.first?.contains(#"["0","10","10","#) == true)
    #expect(rows.last?.contains(##""#1""##) == true)
  }
}
