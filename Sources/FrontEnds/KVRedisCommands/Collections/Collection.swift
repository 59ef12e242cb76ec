internal import KVBase

final class StoredCollection {
  static func duplicate(_ head: Bytes, in dataset: Dataset) throws(CommandError) -> Bytes { head }
}
