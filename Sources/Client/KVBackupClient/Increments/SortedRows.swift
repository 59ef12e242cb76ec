internal import KVBase
internal import KVLeaderless
internal import KVState

/// The rows of one data file in ascending order. In an increment, an empty value is a deletion.
final class SortedRows {
  /// The next row, or `nil` once the whole file has matched its manifest.
  private(set) var first: BackupPage.Row?
  private let next: () throws -> BackupPage.Row?

  private init(_ next: @escaping () throws -> BackupPage.Row?) throws {
    self.next = next
    first = try next()
  }

  convenience init(_ source: BackupSource, _ partition: PartitionID, _ plane: Plane) throws {
    let nextPage: () throws -> BackupPage? = try source.pages(of: partition, plane)
    var rows: ArraySlice<BackupPage.Row> = []
    try self.init {
      while rows.isEmpty {
        guard let page: BackupPage = try nextPage() else { return nil }
        rows = page.rows[...]
      }
      return rows.popFirst()
    }
  }

  /// The rows of both files. A row of `newer` replaces the row of `older` that has its name.
  convenience init(_ newer: SortedRows, over older: SortedRows) throws {
    try self.init {
      guard let new: KeyName = newer.first?.name else { return try older.pop() }
      if let old: KeyName = older.first?.name, old <= new {
        let row: BackupPage.Row? = try older.pop()
        if old != new { return row }
      }
      return try newer.pop()
    }
  }

  func pop() throws -> BackupPage.Row? {
    first == nil ? nil : exchange(&first, with: try next())
  }
}

extension BackupPage.Row {
  var name: KeyName { KeyName(keyspace, key) }

  /// A page of scattered rows would otherwise keep each row's original page alive.
  func detached() -> Self { Self(keyspace: keyspace, key: key.detached(), value: value.detached()) }
}
