import Testing

/// Compares the manual with the code that it describes, and keeps it about the present.
@Suite struct ManualContentTests {
  /// The pages and folders that may name a release or a numbered cluster version.
  private static let pagesAboutReleases = [
    "CHANGELOG.md", "Tests/Releases/", "docs/benchmarks.md", "docs/internals/adding-a-mutation.md",
    "docs/internals/cluster-version.md", "docs/operating/upgrades.md",
    "docs/reference/protocol.md", "docs/testing/overview.md",
  ]

  @Test func theTableOfGroupsIsComplete() throws {
    let listed = try names(inSection: "Modules").map { $0.replacing("Sources/", with: "") }
    #expect(Set(listed) == Set(Manifest.repository.targets.compactMap(\.group)))
  }

  @Test func theManifestDescribesEveryModule() {
    let file = Manifest.repository.file
    for target in Manifest.repository.targets where target.group != nil {
      guard !file.text(ofLine: target.line).contains(".systemLibrary(") else { continue }
      #expect(file.text(ofLine: target.line - 1).contains("// "), "describe \(target.name)")
    }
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

  @Test func theManualDescribesThePresent() throws {
    let releases = try releaseNames()
    let pages = try Repository.files { file in
      file.isPage && !Self.pagesAboutReleases.contains { file.path.hasPrefix($0) }
    }
    #expect(pages.flatMap { releaseNotes(in: $0, releases: releases) } == [])
  }

  @Test(arguments: [
    ("0.3.0 cannot.", 1), ("Build e36daf3 wrote it.", 1), ("At cluster\n  version 1, no.", 1),
    ("It needs [cluster version](upgrades.md) 2.", 1), ("Cluster version 3 adds it.", 1),
    ("The cluster version rises.", 0), ("Use 10.3.0.7 or 10.0.3.0.", 0), ("It has version 7.", 0),
  ])
  func aNoteOnAReleaseIsFound(_ text: String, _ count: Int) throws {
    let page = SourceFile(path: "a.md", text: text)
    let releases = try releaseNames()
    #expect(releaseNotes(in: page, releases: releases).count == count)
  }

  /// The numbers and abbreviated commits in the changelog's table of releases.
  private func releaseNames() throws -> [String] {
    let changelog = try Repository.files { $0.path == "CHANGELOG.md" }[0]
    var names: [String] = []
    for line in changelog.proseLines {
      guard let row = line.text.prefixMatch(of: /\| (\d+\.\d+\.\d+) \| ([0-9a-f]{7})?/) else {
        continue
      }
      names.append(String(row.1))
      if let commit = row.2 { names.append(String(commit)) }
    }
    return names
  }

  private func releaseNotes(in page: SourceFile, releases: [String]) -> [Finding] {
    let bytes = page.bytes
    // After a digit or a dot, the text is the end of an address or of another program's version.
    let named = releases.flatMap { bytes.offsets(of: $0) }.filter { offset in
      offset == 0 || !"0123456789.".utf8.contains(bytes[offset - 1])
    }
    let numberedVersion = /luster\s+version(?:\]\([^)]*\))?\s+\d/
    let numbered = bytes.offsets(of: "luster").filter { offset in
      let text = String(decoding: bytes[offset...].prefix(120), as: UTF8.self)
      return text.prefixMatch(of: numberedVersion) != nil
    }
    return (named + numbered).map {
      page.finding(page.line(at: $0), "move this note to docs/operating/upgrades.md")
    }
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
