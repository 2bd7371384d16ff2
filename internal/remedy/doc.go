// Package remedy words the advice of health findings that depends on how nodes are deployed. An
// operator who uses Kubernetes does not start a process by hand, but changes a pod or a Helm value.
package remedy
