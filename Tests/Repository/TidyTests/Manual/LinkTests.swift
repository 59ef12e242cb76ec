import Foundation
import Testing

@Suite struct LinkTests {
  private func exists(_ path: String) -> Bool {
    FileManager.default.fileExists(atPath: Repository.root.appending(path: path).path)
  }

  @Test func linksLeadToFilesAndHeadings() throws {
    let pages = try Repository.files(where: \.isPage)
    #expect(pages.flatMap { Links.findings($0, pages: pages, exists: exists) } == [])
  }

  @Test func pagesThatCodeNamesExist() throws {
    let files = try Repository.files { !$0.isPage && !$0.bytes.offsets(of: ".md").isEmpty }
    #expect(files.flatMap { Links.referenceFindings($0, exists: exists) } == [])
  }

  @Test func theIndexesLinkToEveryPage() throws {
    let paths = ["docs/README.md", "CONTRIBUTING.md"]
    let indexes = try Repository.files { paths.contains($0.path) }
    let linked = indexes.flatMap { Links.links(in: $0).map(\.path) }
    let pages = try Repository.files { $0.isPage && $0.path.hasPrefix("docs/") }
    #expect(Set(pages.map(\.path)).subtracting(linked) == [])
  }

  @Test func onlyThreePagesAreAtTheTopLevel() throws {
    let pages = try Repository.files { $0.isPage && !$0.path.contains("/") }
    #expect(pages.map(\.path) == ["CHANGELOG.md", "CONTRIBUTING.md", "README.md"])
  }

  @Test(arguments: [
    ("[a](../b.md)", 0), ("[a](../b.md#the-put-path)", 0), ("[a](#own)", 0),
    ("[a](https://example.org/c.md)", 0), ("```text\n[a](c.md)\n```", 0), ("[a](b.md)", 1),
    ("![a](../c.png)", 1), ("[a](../b.md#own)", 1), ("[a](#gone)", 1), ("[a](../../b.md)", 1),
  ])
  func aBrokenLinkIsFound(_ text: String, _ count: Int) {
    let page = SourceFile(path: "x/a.md", text: "# Own\n\(text)\n")
    let pages = [page, SourceFile(path: "b.md", text: "## The `put` path\n")]
    let findings = Links.findings(page, pages: pages) { pages.map(\.path).contains($0) }
    #expect(findings.count == count)
  }

  @Test func aReferenceToAMissingPageIsFound() {
    let file = SourceFile(path: "A.swift", text: "\n// See docs/" + "gone.md.\n")
    #expect(Links.referenceFindings(file) { _ in false }.map(\.line) == [2])
  }
}
