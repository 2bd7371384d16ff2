// Package catalog translates between the cluster metadata and Kafka's topic IDs, broker addresses
// and leader epochs. It does not check ACLs; package authz does.
package catalog
