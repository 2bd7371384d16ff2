package buildinfo

import "runtime/debug"

// release names the release that this source belongs to. tools/version reads this line.
const release = "0.7.0"

// develModuleVersion is the placeholder that Go embeds as the module version when a build
// has no version control information.
const develModuleVersion = "(devel)"

// Version returns the program's version, from the first of these sources that is set:
//
//   - linkerVersion, which the linker sets with -X main.version=v1.2.3
//   - the module version that "go install NAME@VERSION" embeds
//   - the name of the release, marked as a development build
func Version(linkerVersion string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return chooseVersion(linkerVersion, info.Main.Version)
	}
	return chooseVersion(linkerVersion, "")
}

func chooseVersion(linkerVersion, moduleVersion string) string {
	switch {
	case linkerVersion != "":
		return linkerVersion
	case moduleVersion != "" && moduleVersion != develModuleVersion:
		return moduleVersion
	}
	return release + "~devel"
}
