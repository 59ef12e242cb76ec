enum BitCommands {
  static let specs: [CommandSpec] = []
}
