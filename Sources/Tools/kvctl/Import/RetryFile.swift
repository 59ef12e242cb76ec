internal import KVCommandLine
internal import KVImport
internal import KVText

/// The file in which an import saves the records to retry. It is created for the first record.
final class RetryFile {
  /// `nil` if the input is standard input and `--failures` was not given.
  private let path: String?
  private let replacesFile: Bool
  /// Whether `path` is the input file, as in a loop that retries until no record fails.
  private let isInput: Bool
  /// Whether a record that was not imported is missing from this file.
  var lacksRecords = false
  private var target: String?
  private var output: FileWriter?
  private var epilogue: [UInt8]?
  /// The first write error. It does not stop the import.
  private var failure: FileError?

  init(input: String, given: String?, isInput: Bool = false) {
    path = given ?? (input == "-" ? nil : "\(input).failed")
    replacesFile = given != nil
    self.isInput = isInput
  }

  var isRequested: Bool { path != nil }

  func append(_ record: [UInt8], _ framing: RecordFraming) {
    guard let path, failure == nil else { return }
    do {
      guard target == nil else { return try write(framing.separator + record) }
      let name = replacesFile ? path : ImportFailures.unusedPath(path, exists: Console.isFile)
      output = try FileWriter(path: name)
      output?.makePrivate()
      target = name
      epilogue = framing.epilogue
      for line in framing.prologue + [record] { try write(line) }
    } catch {
      failure = error
    }
  }

  private func write(_ line: [UInt8]) throws(FileError) { try output?.write(line: line) }

  /// Completes the file and returns its path, or `nil` if no record was saved.
  func commit() throws -> String? {
    if let failure { throw failure }
    if isInput, lacksRecords, let target {
      throw TextError(
        "\(target) was not replaced, because it is the input and has records that would be lost")
    }
    if target == nil, !isInput, let path, Console.isFile(path) {
      Console.err("\(path) is left over from an earlier import; remove it if it is not needed")
    }
    if let epilogue { try write(epilogue) }
    try output?.commit()
    if isInput, let target {
      Console.err("note: \(target) was the input and now contains only the records to retry")
    }
    return target
  }
}
