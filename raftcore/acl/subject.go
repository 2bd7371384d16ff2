package acl

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"
)

// digestPrefix cannot start a subject, because the registry rejects that form as a context.
const digestPrefix = ":.sha256:"

// TopicOfSubject returns the topic whose ACLs apply to a subject too: T for T-key and T-value, and
// otherwise the topic with the subject's own name.
func TopicOfSubject(subject string) string {
	topic, isKey := strings.CutSuffix(subject, "-key")
	if !isKey {
		topic = strings.TrimSuffix(subject, "-value")
	}
	return cmp.Or(topic, subject)
}

// ExactSubjectName returns the name by which an ACL matches only the given subject. It is a digest if
// the subject is too long for an ACL, or would be taken for a prefix.
func ExactSubjectName(subject string) string {
	if len(subject) <= NameBytesMax && !strings.HasSuffix(subject, "*") {
		return subject
	}
	return fmt.Sprintf("%s%x", digestPrefix, sha256.Sum256([]byte(subject)))
}

// decideSubject treats the ACLs on a subject and on its topic as one set.
func (r *Rules) decideSubject(caller Caller, op Operation, subject string) (result Decision) {
	for _, resource := range []Resource{
		{Topic, TopicOfSubject(subject)}, {Subject, subject}, {Subject, ExactSubjectName(subject)},
	} {
		d := r.decideExactly(caller, op, resource)
		if d.By != nil && d.By.Deny {
			return d
		}
		if !result.Allowed {
			result = d
		}
	}
	return result
}
