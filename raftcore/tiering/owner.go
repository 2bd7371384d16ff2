package tiering

import (
	"errors"
	"fmt"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// A clone of a cluster has the same ID, and so do the nodes that a disaster recovery has left behind.
// Each would delete objects that the other needs. The metadata leader therefore replaces a random
// token in the owner object regularly, and commits each token first. A cluster that finds a foreign
// token records a conflict, and writes the conflict object for the other cluster to find.
const (
	ownerObject    = "owner"
	conflictObject = remoteformat.ConflictName

	tokenBytes = 16
	// tokensPerSweepWait is how many tokens are used within Storage.SweepAfterMillis.
	tokensPerSweepWait = 24
)

// Reasons why a node does not upload or delete.
var (
	ErrNotClaimed = errors.New("the cluster has not claimed the bucket yet")
	ErrConflict   = errors.New("another cluster with the same ID, such as a clone, has used the bucket, " +
		"so no object is deleted: stop the other cluster, then run mrctl remote claim")
	ErrNoOwner = errors.New("the bucket lacks the cluster's owner object: check that this node has the same " +
		"object store or mounted directory as before. If it has, run mrctl remote claim")
)

// CheckLocation returns an error if the cluster has claimed another bucket than the node's.
func (s *Storage) CheckLocation() error {
	if claimed := s.Metadata().RemoteStorage(); claimed != nil && claimed.GetLocation() != s.Location {
		return fmt.Errorf("the cluster's remote storage is %s, but this node has %s: restart it with "+
			"--remote-storage %[1]s. To move to a copy, restart all nodes with it, and run mrctl remote claim --move",
			claimed.GetLocation(), s.Location)
	}
	return nil
}

// CheckDelete is like CheckShared, and also checks that no clone of the cluster uses the bucket.
func (s *Storage) CheckDelete() error {
	if err := s.CheckShared(); err != nil {
		return err
	}

	claimed := s.Metadata().RemoteStorage()
	_, hasConflict, err := s.readOwnership(claimed)
	if err == nil && (hasConflict || claimed.GetHasConflict()) {
		return ErrConflict
	}
	return err
}

// readOwnership returns the owner object's token, and whether the bucket shows a conflict. A stale
// claim can cause a false conflict.
func (s *Storage) readOwnership(claimed *metav1.RemoteStorage) (token uint64, hasConflict bool, err error) {
	token, err = s.readToken(ownerObject)
	if err != nil {
		return 0, false, err
	}
	if token != claimed.GetOwnerToken() && token != claimed.GetPreviousOwnerToken() {
		return token, true, nil
	}

	hasConflict, err = s.hasConflictObject()
	return token, hasConflict, err
}

func (s *Storage) hasConflictObject() (bool, error) {
	_, err := s.readToken(conflictObject)
	if errors.Is(err, ErrNoOwner) {
		return false, nil
	}
	return err == nil, err
}

// CheckDescribe is like CheckUpload, for the files that a restore reads. It also fails once any node has
// reported a clone, which is before the metadata has the conflict.
func (s *Storage) CheckDescribe() error {
	if err := s.CheckUpload(); err != nil {
		return err
	}

	hasConflict, err := s.hasConflictObject()
	if hasConflict {
		s.Counters.Conflicts.Add(1)
		return ErrConflict
	}
	return err
}

// ReportConflict makes the cluster and its clones stop describing and deleting objects until a claim.
func (s *Storage) ReportConflict() error {
	defer s.Counters.Conflicts.Add(1)
	return s.writeToken(conflictObject, s.Metadata().RemoteStorage().GetOwnerToken())
}

// readToken returns ErrNoOwner if the object is missing or has no token.
func (s *Storage) readToken(name string) (uint64, error) {
	text, err := s.Bucket.GetRange(name, 0, tokenBytes)
	if err != nil && !IsLost(err) {
		return 0, fmt.Errorf("read from %s: %w", s.Location, err)
	}

	token, err := strconv.ParseUint(string(text), 16, 64)
	if err != nil {
		return 0, ErrNoOwner
	}
	return token, nil
}

func (s *Storage) writeToken(name string, token uint64) error {
	if err := s.Bucket.Put(name, fmt.Appendf(nil, "%0*x\n", tokenBytes, token)); err != nil {
		return fmt.Errorf("write to %s: %w", s.Location, err)
	}
	return nil
}

// writeOwner does not write to a copy of the bucket, which would leave an outdated token in the original.
func (s *Storage) writeOwner(claimed *metav1.RemoteStorage) error {
	if err := s.ProbeMajority(); err != nil {
		return err
	}
	return s.writeToken(ownerObject, claimed.GetOwnerToken())
}

// IsEmpty reports whether the bucket has neither the owner object nor an object with records, like an
// unmounted directory.
func (s *Storage) IsEmpty() (bool, error) {
	errFound := errors.New("found")
	if _, err := s.readToken(ownerObject); !errors.Is(err, ErrNoOwner) {
		return false, err
	}

	for t := range s.Metadata().Topics() {
		if !t.GetConfig().GetWasTiered() {
			continue
		}

		err := s.Bucket.List(TopicPrefix(t.GetTopicId()), func(string) error { return errFound })
		if errors.Is(err, errFound) {
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("list %s: %w", s.Location, err)
		}
	}
	return true, nil
}

// ClaimCommand returns the command with which the cluster takes the bucket, and ends a conflict. It
// has no effect if claimed, which is nil before the first claim, is no longer the current state.
func (s *Storage) ClaimCommand(claimed *metav1.RemoteStorage, nowMillis int64) *metav1.Command {
	return changeClaim(claimed, func(next *metav1.RemoteStorage) {
		next.Location, next.IsClaiming, next.HasConflict = s.Location, true, false
		s.replaceToken(next, nowMillis)
	})
}

func (s *Storage) replaceToken(next *metav1.RemoteStorage, nowMillis int64) {
	next.PreviousOwnerToken, next.OwnerToken, next.TokenMs = next.GetOwnerToken(), s.Random(), nowMillis
}

func changeClaim(claimed *metav1.RemoteStorage, change func(next *metav1.RemoteStorage)) *metav1.Command {
	next := new(metav1.RemoteStorage)
	proto.Merge(next, claimed)
	next.Revision++
	change(next)
	return &metav1.Command{Command: &metav1.Command_SetRemoteStorage{SetRemoteStorage: next}}
}

// advanceOwnership takes the next step of the protocol that the first comment of this file describes.
func (s *Storage) advanceOwnership(claimed *metav1.RemoteStorage, nowMillis int64) (*metav1.Command, error) {
	switch {
	case claimed == nil:
		// A bucket that does not work is never claimed, so a mistyped name can still be corrected.
		if err := s.CheckWrite(); err != nil {
			return nil, err
		}
		return s.ClaimCommand(nil, nowMillis), nil
	case claimed.GetIsClaiming():
		return s.finishClaim(claimed)
	case claimed.GetHasConflict():
		return nil, s.writeToken(conflictObject, claimed.GetOwnerToken())
	}

	token, hasConflict, err := s.readOwnership(claimed)
	age := nowMillis - claimed.GetTokenMs()
	switch {
	case err != nil:
		return nil, err
	case hasConflict: // with a stale claim, the command has no effect
		return changeClaim(claimed, func(next *metav1.RemoteStorage) { next.HasConflict = true }), nil
	case token != claimed.GetOwnerToken():
		return nil, s.writeOwner(claimed)
	case max(age, -age) >= s.TokenLifetimeMillis(): // a wrong clock can have dated the token in the future
		return changeClaim(claimed, func(next *metav1.RemoteStorage) { s.replaceToken(next, nowMillis) }), nil
	}
	return nil, nil
}

func (s *Storage) finishClaim(claimed *metav1.RemoteStorage) (*metav1.Command, error) {
	if err := s.writeOwner(claimed); err != nil {
		return nil, err
	}
	if err := s.deleteMarkedIndexes(); err != nil {
		return nil, err
	}
	if err := s.endConflict(claimed.GetTokenMs()); err != nil {
		return nil, err
	}
	return changeClaim(claimed, func(next *metav1.RemoteStorage) { next.IsClaiming = false }), nil
}

// endConflict records the time, so that a restore ignores the objects that the clone has left.
func (s *Storage) endConflict(claimMillis int64) error {
	hasConflict, err := s.hasConflictObject()
	if hasConflict {
		err = s.writeToken(remoteformat.ConflictEndName, uint64(claimMillis))
	}
	if err != nil {
		return err
	}

	for _, name := range []string{catalogStampObject, conflictObject} {
		if err := s.Bucket.Delete(name); err != nil {
			return fmt.Errorf("delete from %s: %w", s.Location, err)
		}
	}
	return nil
}

// TokenLifetimeMillis returns how long the owner object keeps a token.
func (s *Storage) TokenLifetimeMillis() int64 { return s.SweepAfterMillis / tokensPerSweepWait }
