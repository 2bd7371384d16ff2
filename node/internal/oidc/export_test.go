package oidc

import (
	"encoding/binary"
	"net/http"
	"time"
)

// AgeSession writes the request's session to w, as if it had begun earlier by age.
func (s *Sessions) AgeSession(w http.ResponseWriter, r *http.Request, age time.Duration) (hasSession bool) {
	session, ok := s.readCookie(r, sessionCookie)
	if ok {
		binary.BigEndian.PutUint64(session, binary.BigEndian.Uint64(session)-uint64(age.Seconds()))
		s.setCookie(w, sessionCookie, "/", 0, session)
	}
	return ok
}
