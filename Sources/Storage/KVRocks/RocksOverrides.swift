/// The RocksDB options that an operator has set. Only those in `Name` are offered. None of them
/// affects durability, checksums or the order of flushes, or writes files that an earlier release
/// cannot read.
package struct RocksOverrides: Sendable, Hashable {
  package enum Name: String, CaseIterable, Sendable {
    case openFiles = "max_open_files"
    case compactions = "max_background_compactions"
    case subcompactions = "max_subcompactions"
    case levelZeroTrigger = "level0_file_num_compaction_trigger"
    case baseLevel = "max_bytes_for_level_base"
    case targetFile = "target_file_size_base"
    case block = "block_size"
    case readahead = "compaction_readahead_size"
    case lastCompression = "bottommost_compression"
    case logLevel = "info_log_level"

    package var values: Values {
      switch self {
      case .openFiles: .count(64...1_000_000)
      case .compactions, .subcompactions: .count(1...64)
      case .levelZeroTrigger: .count(2...64)
      case .baseLevel: .size(16 << 20...16 << 30)
      case .targetFile: .size(1 << 20...1 << 30)
      case .block: .size(1 << 10...256 << 10)
      case .readahead: .size(0...64 << 20)
      case .lastCompression: .word([("none", 0), ("lz4", 4), ("zstd", 7)])
      case .logLevel: .word([("debug", 0), ("info", 1), ("warn", 2), ("error", 3)])
      }
    }
  }

  package enum Values: Sendable {
    case count(ClosedRange<Int>)
    case size(ClosedRange<Int>)
    /// Each word has the number of a case of RocksDB's enumeration.
    case word([(text: String, number: Int)])
  }

  private var numbers: [Name: Int] = [:]

  package init() {}

  package subscript(name: Name) -> Int? {
    get { numbers[name] }
    set { numbers[name] = newValue }
  }
}
