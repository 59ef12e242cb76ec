import Foundation
import JepsenHistory
import TestSupport
import Testing

@testable import JepsenCheck

@Suite struct CheckTransactionsTests {
  @Test(arguments: [[], ["--model", "list-append"]]) func findsWriteSkew(flags: [String]) throws {
    let temporary = try TemporaryDirectory()
    let file = temporary.url.appending(path: "file.edn")
    try """
    {:process 0, :type :ok, :value [[:r :x []] [:append :y 1]]}
    {:process 1, :type :ok, :value [[:r :y []] [:append :x 1]]}
    """.write(to: file, atomically: true, encoding: .utf8)
    let report = try CheckCommand.makeReport(try CheckArguments([file.path] + flags))
    #expect(report.model == .listAppend && report.verdict.status == .violated)
    #expect(report.text.contains("Witness: 2 transactions, T1 to T2"))
    #expect(report.json.contains(#""keys":2"#))
    #expect(report.json.contains(#""cycle":["rw on x","rw on y"]"#))
    #expect(report.warnings.count == 1)
  }
}
