package buildinfo

import "runtime/debug"

// develModuleVersion is the module version that Go embeds in a build from a working directory
// without version control information.
const develModuleVersion = "(devel)"

// Version returns the program's version. It prefers the argument linked, which the linker sets (-X
// main.version=v1.2.3), and then the module version that "go install NAME@VERSION" embeds. If both
// are missing, it returns the fallback argument.
func Version(linked, fallback string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return chooseVersion(linked, info.Main.Version, fallback)
	}
	return chooseVersion(linked, "", fallback)
}

func chooseVersion(linked, module, fallback string) string {
	switch {
	case linked != "":
		return linked
	case module != "" && module != develModuleVersion:
		return module
	}
	return fallback
}
