// Package top implements "mrctl top", which ranks users and client IDs by their load on the cluster.
package top
