package main

import (
	"slices"
	"strings"
)

const modulePrefix = "github.com/multiraftd/multiraftd/"

var publicPatterns = []string{"./client/...", "./node/...", "./proto/...", "./router", "./transport/tlsfiles/..."}

// wideReleases lists the releases up to 0.5.0. Their API includes the reachable members of all
// packages of the module. The list never grows.
var wideReleases = []string{"7d1c418", "aa49b17", "8f61bb0e", "fd01f1b5", "62d9825a"}

// scope reports whether the members of a package's types belong to the API.
type scope func(importPath string) bool

func scopeOfRelease(name string) scope {
	if slices.Contains(wideReleases, name) {
		return isInModule
	}
	return isPublic
}

func isInModule(importPath string) bool { return strings.HasPrefix(importPath, modulePrefix) }

// isPublic is false for the generated protobuf packages, because buf checks their schema.
func isPublic(importPath string) bool {
	dir, isOurs := strings.CutPrefix(importPath+"/", modulePrefix)
	if !isOurs || strings.Contains(dir, "/internal/") || strings.HasPrefix(dir, "proto/multiraft/") {
		return false
	}

	return slices.ContainsFunc(publicPatterns, func(pattern string) bool {
		root, includesSubpackages := strings.CutSuffix(strings.TrimPrefix(pattern, "./"), "/...")
		return dir == root+"/" || includesSubpackages && strings.HasPrefix(dir, root+"/")
	})
}
