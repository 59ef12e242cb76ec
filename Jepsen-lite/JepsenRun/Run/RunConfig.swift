internal import KVCommandLine
internal import KVText

/// Parses the config files of `jepsen-lite run`. Unlike in the files of the other tools, a flag may
/// be set again, and the last value applies.
enum RunConfig {
  static func settings(
    inFiles paths: [String], _ readFile: RunArguments.FileReader
  ) throws(UsageError) -> [Settings.Setting] {
    var found: [Settings.Setting] = []
    for path in paths {
      guard let text = try readFile(path) else {
        throw UsageError("can't read the config file \(path): no such file")
      }
      found += try settings(in: text, path: path)
    }
    return found
  }

  static func settings(in text: String, path: String) throws(UsageError) -> [Settings.Setting] {
    var found: [Settings.Setting] = []
    for line in TextLine.all(in: text) {
      let origin = Settings.Origin.file(path: path, line: line.number)
      do {
        let (name, value) = try setting(line)
        found.append(Settings.Setting(name: name, values: [value], origin: origin))
      } catch {
        throw UsageError("\(origin): \(error)")
      }
    }
    return found
  }

  private static func setting(_ line: TextLine) throws -> (name: String, value: String) {
    var (name, value) = try line.assignment()
    guard let flag = RunCommand.spec.flags.first(where: { $0.name == name && $0.isSetting }) else {
      throw TextError("unknown setting '\(name.escaped)'")
    }
    if flag.value != "DIR", flag.value != "FILE" {
      // Only a path can contain `#`, so in other values it starts a comment even without a space.
      value = String(value.prefix { $0 != "#" }.trimmed)
    }
    guard !value.isEmpty else { throw TextError("'\(name)' has no value") }
    // The argument parser validates booleans and expands `~`.
    return (name, try RunCommand.spec.parse(["--\(name)=\(value)"]).flags[name]?.first ?? value)
  }
}
