// Package buildinfo reports the version of the running program. The version comes from a linker
// flag or from the build information that Go embeds. The package never runs git.
package buildinfo
