package import KVCommandLine

extension Settings {
  /// The numbers in `--workers`, or `nil` without that flag.
  package func workerCounts() throws(UsageError) -> [Int]? {
    guard has("workers") else { return nil }
    return try value("workers", expected: "numbers from 1 to 16, such as 2 or 1,2,4") { text in
      let counts = text.split(separator: ",", omittingEmptySubsequences: false).map { Int($0) ?? 0 }
      return counts.allSatisfy((1...16).contains) ? counts : nil
    }
  }
}
