// Package logins limits password guessing, and records failed logins for health and the log.
//
// A host may fail 128 logins in a burst, and then 4 per second. The node delays the check of a
// password, not the error, because a late response would reveal the result just as well. So that one
// wrong password slows only its own user, the host's budget is divided:
//
//   - Users whose logins keep failing share one half of the rate.
//   - All other users share the other half, which a successful login does not use up.
//   - The end of that half's burst is kept for users who have already logged in from the host, in case
//     a client tries many user names.
package logins
