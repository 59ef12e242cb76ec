import Foundation

/// Checks that links between pages, and references to pages in code, lead somewhere.
enum Links {
  /// Reports each relative link of a Markdown page whose file or heading does not exist.
  static func findings(
    _ page: SourceFile, pages: [SourceFile], exists: (String) -> Bool
  ) -> [Finding] {
    links(in: page).compactMap { line, path, anchor in
      guard exists(path) else { return page.finding(line, "broken link: \(path) does not exist") }
      guard let anchor, !pages.contains(where: { $0.path == path && anchors($0).contains(anchor) })
      else { return nil }
      return page.finding(line, "broken link: \(path) has no heading #\(anchor)")
    }
  }

  /// Reports each page that a file names by its path and that does not exist.
  static func referenceFindings(_ file: SourceFile, exists: (String) -> Bool) -> [Finding] {
    let path = /(?:Jepsen-lite|Sources|deploy|docs)\/[\w\/-]+\.md/
    return Set(file.bytes.offsets(of: ".md").map(file.line(at:))).sorted().flatMap { line in
      file.text(ofLine: line).matches(of: path).map { String($0.output) }
        .filter { !exists($0) }.map { file.finding(line, "\($0) does not exist") }
    }
  }

  /// The page's relative links, with paths from the repository's root.
  static func links(in page: SourceFile) -> [(line: Int, path: String, anchor: String?)] {
    page.proseLines.flatMap { line, text in
      text.matches(of: /\]\(([^)#:]*)(?:#([^)]*))?\)/).map { link in
        (line, resolve(link.1, from: page.path), link.2.map(String.init))
      }
    }
  }

  private static func resolve(_ target: Substring, from page: String) -> String {
    guard !target.isEmpty else { return page }
    var parts = Array(page.split(separator: "/").dropLast())
    for part in target.split(separator: "/") where part != "." {
      if part == "..", !parts.isEmpty, parts.last != ".." {
        parts.removeLast()
      } else {
        parts.append(part)
      }
    }
    return parts.joined(separator: "/")
  }

  /// The anchors that GitHub derives from the page's headings.
  private static func anchors(_ page: SourceFile) -> [String] {
    page.proseLines.filter { $0.text.hasPrefix("#") }.map { heading in
      heading.text.drop { $0 == "#" || $0 == " " }.lowercased()
        .filter { $0.isLetter || $0.isNumber || " -_".contains($0) }.replacing(" ", with: "-")
    }
  }
}
