package buildinfo

import "runtime/debug"

// develModuleVersion is the placeholder that Go embeds as the module version when a build
// has no version control information.
const develModuleVersion = "(devel)"

// Version returns the program's version, from the first of these sources that is set:
//
//   - linkerVersion, which the linker sets with -X main.version=v1.2.3
//   - the module version that "go install NAME@VERSION" embeds
//   - fallback
func Version(linkerVersion, fallback string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return chooseVersion(linkerVersion, info.Main.Version, fallback)
	}
	return chooseVersion(linkerVersion, "", fallback)
}

func chooseVersion(linkerVersion, moduleVersion, fallback string) string {
	switch {
	case linkerVersion != "":
		return linkerVersion
	case moduleVersion != "" && moduleVersion != develModuleVersion:
		return moduleVersion
	}
	return fallback
}
