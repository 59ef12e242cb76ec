enum ListCommands {
  static let specs: [CommandSpec] = []
}
