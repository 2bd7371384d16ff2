package buildinfo

import "runtime/debug"

// unversioned is what Go notes of a build from a working directory, unless it stamps that with its commit.
const unversioned = "(devel)"

// Version returns linked, the version set by the linker (-X main.version=v1.2.3). If linked is
// empty, Version returns the module version that "go install NAME@VERSION" embeds. If there is
// neither, it returns otherwise.
func Version(linked, otherwise string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return choose(linked, info.Main.Version, otherwise)
	}
	return choose(linked, "", otherwise)
}

func choose(linked, module, otherwise string) string {
	switch {
	case linked != "":
		return linked
	case module != "" && module != unversioned:
		return module
	}
	return otherwise
}
