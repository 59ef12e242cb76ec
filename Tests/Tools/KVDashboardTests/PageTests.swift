import Foundation
import KVDashboard
import Testing

@Suite struct PageTests {
  /// The SHA-256 digest in Base64, as a Content-Security-Policy names it.
  private func digest(_ text: String) throws -> String {
    let process = Process()
    let input = Pipe()
    let output = Pipe()
    process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
    process.arguments = ["sha256sum"]
    process.standardInput = input
    process.standardOutput = output
    try process.run()
    try input.fileHandleForWriting.write(contentsOf: Data(text.utf8))
    try input.fileHandleForWriting.close()
    let digits = Array(output.fileHandleForReading.readDataToEndOfFile().prefix(64))
    let bytes = stride(from: 1, to: digits.count, by: 2).compactMap {
      UInt8(String(decoding: digits[($0 - 1)...$0], as: UTF8.self), radix: 16)
    }
    return Data(bytes).base64EncodedString()
  }

  @Test(arguments: ["script", "style"]) func thePolicyAllowsExactlyThePagesOwn(tag: String) throws {
    let parts = Dashboard.page.components(separatedBy: "<\(tag)>")
    try #require(parts.count == 2)
    let hash = try digest(parts[1].components(separatedBy: "</\(tag)>")[0])
    let isAllowed = Dashboard.contentSecurityPolicy.contains("\(tag)-src 'sha256-\(hash)';")
    #expect(isAllowed, "set Dashboard.\(tag)Hash to \(hash)")
  }

  @Test func thePageParsesNoTextAsHTMLAndLoadsNothing() {
    let page = Dashboard.page.replacingOccurrences(of: "http://www.w3.org/2000/svg", with: "")
    let banned = ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "://", " src="]
    #expect(banned.filter { page.contains($0) } == [])
  }
}
