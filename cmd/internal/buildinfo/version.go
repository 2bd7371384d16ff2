package buildinfo

import "runtime/debug"

// unversioned is the module version that Go embeds in a build from a working directory without
// version control information.
const unversioned = "(devel)"

// Version returns linked, the version set by the linker (-X main.version=v1.2.3). If linked is
// empty, Version returns the module version that "go install NAME@VERSION" embeds. If there is
// neither, it returns otherwise.
func Version(linked, otherwise string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return chooseVersion(linked, info.Main.Version, otherwise)
	}
	return chooseVersion(linked, "", otherwise)
}

func chooseVersion(linked, module, otherwise string) string {
	switch {
	case linked != "":
		return linked
	case module != "" && module != unversioned:
		return module
	}
	return otherwise
}
