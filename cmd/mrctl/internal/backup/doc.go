// Package backup implements "mrctl backup" and "mrctl restore". Package client/backup copies the
// data; this package adds the flags, the schedule of --every, the output, and test restores into a
// temporary cluster.
package backup
