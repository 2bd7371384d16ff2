// Package yamlfile parses the YAML and JSON files that users write, and explains common mistakes.
package yamlfile
