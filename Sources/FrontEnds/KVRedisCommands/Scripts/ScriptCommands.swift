enum ScriptCommands {
  static let specs: [CommandSpec] = []
}
