package tiering

import (
	"errors"
	"fmt"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// ErrOutdatedCopy means that a bucket lacks the token of the cluster's claim.
var ErrOutdatedCopy = errors.New("the cluster's owner object is missing there, outdated, or from a clone")

// CheckCopyOwner returns an error unless the node's bucket has the owner object of the claimed one. The
// claimed bucket can itself still have the previous token.
func (s *Storage) CheckCopyOwner(claimed *metav1.RemoteStorage) error {
	token, err := s.readToken(ownerObject)
	if errors.Is(err, ErrNoOwner) ||
		err == nil && token != claimed.GetOwnerToken() && token != claimed.GetPreviousOwnerToken() {
		return ErrOutdatedCopy
	}
	return err
}

// CheckCopyWrite is like CheckWrite, for a bucket that the cluster has not claimed.
func (s *Storage) CheckCopyWrite() error {
	name := fmt.Sprintf(probeNameFormat, s.Node, s.StartNumber, s.Random())
	if err := s.Bucket.Put(name, []byte("\n")); err != nil {
		return fmt.Errorf("write to %s: %w", s.Location, err)
	}
	return s.deleteProbe(name)
}
