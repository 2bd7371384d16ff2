// Package zstdinit creates the process-wide zstd encoders and decoder of package recordbatch before
// any test runs. Import it for that side effect if tests use zstd on the fake clock.
//
// The encoders and the decoder hold channels, and are normally created on first use. A channel that
// is created in one synctest bubble crashes the process when another test uses it.
package zstdinit
