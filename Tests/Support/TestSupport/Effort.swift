internal import Foundation

/// How much work the long property tests and simulations do.
///
/// A plain `swift test` runs unoptimized code, so it uses a sample of their seeds. `deploy/test
/// --full` sets `KV_FULL_TESTS=1`, which selects all seeds and the tests that have no short form.
package enum Effort {
  package static let isFull = ProcessInfo.processInfo.environment["KV_FULL_TESTS"] == "1"

  /// Returns all seeds or cases in a full run, and otherwise the first `count`.
  package static func sample<Element>(_ count: Int, of all: some Sequence<Element>) -> [Element] {
    isFull ? Array(all) : Array(all.prefix(count))
  }

  /// Returns the number of random trials: all of them in a full run, and otherwise a tenth.
  package static func runs(_ all: Int) -> Int { isFull ? all : all / 10 }
}
