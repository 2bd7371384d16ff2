// Package mirror implements "mrctl mirror", which copies topics from another cluster with the same
// offsets. The logic is in package mirror.
package mirror
