// Package textfile decodes text files as editors and Windows tools save them.
package textfile
