// Package ci tests the scripts in .ci, and checks that their list of jobs covers every suite.
package ci
