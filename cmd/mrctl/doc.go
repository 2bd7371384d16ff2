// Command mrctl produces and consumes records, and administers a multiraftd cluster. docs/mrctl.md
// is the command reference.
//
// Results go to stdout and everything else to stderr. The exit code is 0 for success, 1 for a
// failure or timeout, 2 for a usage error, 3 if the outcome of a change is unknown, 4 if no node
// is reachable, 5 if authentication or authorization failed, and 10 if a check fails.
//
// Closing stdout early, as "| head" does, stops "mrctl consume" and "mrctl produce --receipt". It does
// not change the exit code, except that "append --receipt" exits with 1 if it had not read all of
// stdin.
//
// "mrctl produce" streams stdin, one record per line, in bounded memory. Each partition receives its
// records in order and exactly once, even across node failures. "mrctl consume" prints records as
// lines or as binary-safe JSON.
//
// mrctl keeps no local state: it has no configuration file and stores no offsets locally.
//
// This package only assembles the command tree. Each family of commands has a package under
// internal, and internal/cli holds the global flags, the connection and the exit codes.
package main
