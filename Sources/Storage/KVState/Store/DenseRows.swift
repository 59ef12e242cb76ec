internal import KVBase

/// Reads rows that are close together with a scan, whose step costs much less than a lookup. The
/// keys of a bulk delete are such rows, and so are the hints of a long absence.
enum DenseRows {
  /// Returns the values of the first rows, with `nil` for an absent one. The caller must look up
  /// the others. The result is empty unless the rows are many and in ascending order.
  static func scan<View: StateView>(
    _ keys: ArraySlice<Bytes>, bytes limit: Int, in view: () throws(StorageError) -> View
  ) throws(StorageError) -> [Bytes?] {
    guard keys.count > StateLimits.scanStepsPerLookup,
      keys.indices.dropFirst().allSatisfy({ keys[$0 - 1] < keys[$0] })
    else { return [] }
    let rows = Array(keys)
    var found: [Bytes?] = []
    var steps: Int = 0
    var bytes: Int = 0
    let end = Bytes(rows[rows.count - 1].array + [0])
    try view().scan(from: rows[0], to: end, descending: false) { row, stored in
      while rows[found.count] < row { found.append(nil) }
      if rows[found.count] == row { found.append(stored.detached()) }
      steps += 1
      bytes += stored.count
      return found.count < rows.count && bytes < limit
        && steps <= StateLimits.scanStepsPerLookup * found.count
    }
    return found
  }
}
