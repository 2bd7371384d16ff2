// Package probe has short tasks for new clients, which show whether a cluster is available.
package probe
