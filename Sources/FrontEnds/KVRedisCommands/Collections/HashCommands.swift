enum HashCommands {
  static let specs: [CommandSpec] = []
}
