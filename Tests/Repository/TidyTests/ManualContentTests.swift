import Testing

/// Compares the manual with the code that it describes, and limits its length.
@Suite struct ManualContentTests {
  /// The maximum number of words in `docs`, without the generated pages.
  private static let wordLimit = 98_500

  @Test func theTableOfModulesIsComplete() throws {
    let files = try Repository.files {
      $0.path.hasPrefix("Sources/") || $0.path.hasPrefix("Jepsen-lite/")
    }
    let modules = files.filter { $0.isSwift || $0.definesCModule }
    #expect(try names(inSection: "Modules") == Set(modules.map(\.module)))
  }

  @Test func theTableOfThreadsIsComplete() throws {
    var threads: Set<String> = []
    for file in try Repository.files(where: { $0.isSwift && $0.path.hasPrefix("Sources/") }) {
      for line in file.bytes.offsets(of: "\"kv-").map(file.line(at:)) {
        let matches = file.text(ofLine: line).matches(of: /"(kv-[a-z-]+)"/)
        threads.formUnion(matches.map { String($0.1) })
      }
    }
    #expect(try names(inSection: "Threads") == threads)
  }

  @Test func theManualIsShort() throws {
    let pages = try Repository.files {
      $0.isPage && $0.path.hasPrefix("docs/") && !$0.bytes.starts(with: "<!-- Generated".utf8)
    }
    let words = pages.map { $0.bytes.split { $0 <= UInt8(ascii: " ") }.count }.reduce(0, +)
    #expect(words <= Self.wordLimit)
  }

  /// The backticked names in the first column of the tables in a section of the architecture page.
  private func names(inSection heading: String) throws -> Set<String> {
    let page = try Repository.files { $0.path == "docs/internals/architecture.md" }[0]
    let section = page.proseLines.map(\.text).drop { $0 != "## \(heading)" }.dropFirst()
      .prefix { !$0.hasPrefix("## ") }
    let cells = section.filter { $0.hasPrefix("| `") }.map { $0.split(separator: "|")[0] }
    return Set(cells.flatMap { $0.matches(of: /`([^`]+)`/).map { String($0.1) } })
  }
}
