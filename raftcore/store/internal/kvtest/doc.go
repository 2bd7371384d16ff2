// Package kvtest has a model and fixtures for the tests of the implementations of store.KV.
package kvtest
