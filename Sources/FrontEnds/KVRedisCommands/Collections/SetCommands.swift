enum SetCommands {
  static let specs: [CommandSpec] = []
}
