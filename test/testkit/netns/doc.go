// Package netns builds a network of Linux network namespaces, and injects faults into its packets.
// Each host is a namespace behind one router namespace. The network has no connection to the machine's
// own, and disappears when the last of its processes exits. It needs root, ip, tc, ss, nft and nsenter.
package netns
