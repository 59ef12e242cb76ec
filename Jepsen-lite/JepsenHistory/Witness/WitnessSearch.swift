/// An exact linearizability search over a few operations: Wing and Gong's algorithm with Lowe's
/// memoization. Some operations may be optional. Unlike an operation with an unknown outcome, an
/// optional operation may have an end time.
struct WitnessSearch {
  struct Item {
    var step: LinearizabilityStep
    /// `nil` if the operation never ends.
    var end: UInt64?
    var isOptional: Bool
  }

  private struct Configuration: Hashable {
    var low: UInt64 = 0
    var high: UInt64 = 0
    var state: Int64

    func contains(_ position: Int) -> Bool {
      position < 64 ? low & (1 << UInt64(position)) != 0 : high & (1 << UInt64(position - 64)) != 0
    }

    mutating func insert(_ position: Int) {
      if position < 64 { low |= 1 << UInt64(position) } else { high |= 1 << UInt64(position - 64) }
    }
  }

  static let maximumItems = 128

  private let items: [Item]
  private var failed: Set<Configuration> = []
  private var isAbandoned = false
  private let maximumConfigurations: Int

  /// Returns whether the operations are linearizable, or `nil` if there are too many operations or
  /// configurations.
  static func isLinearizable(
    _ items: [Item], initial: Int64, maximumConfigurations: Int = 100_000
  ) -> Bool? {
    guard items.count <= maximumItems else { return nil }
    var search = WitnessSearch(
      items.sorted { $0.step.start < $1.step.start }, maximumConfigurations)
    let isFound = search.extend(Configuration(state: initial), latestStart: 0)
    return search.isAbandoned ? nil : isFound
  }

  private init(_ items: [Item], _ maximumConfigurations: Int) {
    self.items = items
    self.maximumConfigurations = maximumConfigurations
  }

  /// Returns whether the configuration `now` can be extended to a full linearization. `latestStart`
  /// is the latest start among the operations already linearized, and is determined by `now`.
  private mutating func extend(_ now: Configuration, latestStart: UInt64) -> Bool {
    if isAbandoned || failed.contains(now) { return false }
    var horizon = UInt64.max
    var isOpen = false
    for (position, item) in items.enumerated() where !item.isOptional && !now.contains(position) {
      horizon = min(horizon, item.end ?? .max)
      isOpen = true
    }
    if !isOpen { return true }
    for (position, item) in items.enumerated() where !now.contains(position) {
      if item.step.start > horizon { break }
      guard let state = item.step.next(after: now.state) else { continue }
      // Linearize an optional operation only if it changes the state and has not already ended.
      if item.isOptional && (state == now.state || latestStart > (item.end ?? .max)) { continue }
      var next = now
      next.insert(position)
      next.state = state
      if extend(next, latestStart: max(latestStart, item.step.start)) { return true }
    }
    failed.insert(now)
    if failed.count > maximumConfigurations { isAbandoned = true }
    return false
  }
}
