/// The version number shared by all tools of the project.
package enum ToolVersion {
  package static let current = "0.1.0"
}
