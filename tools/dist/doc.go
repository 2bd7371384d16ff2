// Package dist pins, in a separate module, the tools with which `make dist` builds packages, images
// and software bills of materials.
package dist
