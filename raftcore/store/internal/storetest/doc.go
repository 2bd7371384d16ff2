// Package storetest has helpers for the tests of the store's packages. They are generic, because the
// tests inside package store cannot import a package that imports store.
package storetest
