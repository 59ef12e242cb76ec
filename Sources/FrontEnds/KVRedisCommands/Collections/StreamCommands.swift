enum StreamCommands {
  static let specs: [CommandSpec] = []
}
