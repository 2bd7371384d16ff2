package schemas

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// Workload holds the servers and the state of the checks.
type Workload struct {
	Cluster
	// Registrations counts the acknowledged registrations.
	Registrations uint64

	rnd     *rand.Rand
	group   raftcore.GroupID
	writer  registry.Writer
	servers [3]*server

	textByID map[int]string // every ID that a client has received
	// keptIDs holds the acknowledged IDs in subjects that are never deleted. The first
	// keptBeforeRecovery of them may be lost.
	keptIDs            []int
	keptBeforeRecovery int
	familyBySubject    map[string]byte
	contentByOffset    map[int64]string
}

// StartWorkload starts the servers on the partition with Raft group g.
func StartWorkload(c Cluster, rnd *rand.Rand, g raftcore.GroupID) *Workload {
	w := &Workload{
		Cluster:         c,
		rnd:             rnd,
		group:           g,
		writer:          registry.Writer{Origin: registry.Origin{ClusterID: "simulated", TopicID: 1}},
		textByID:        map[int]string{},
		familyBySubject: map[string]byte{},
		contentByOffset: map[int64]string{},
	}

	for i := range w.servers {
		w.restartServer(i)
	}
	w.restartServersLoop()
	return w
}

func (w *Workload) restartServer(i int) {
	if old := w.servers[i]; old != nil {
		old.hasExited = true
	}

	w.servers[i] = &server{Workload: w, state: registry.NewState()}
	w.servers[i].startNextRequest()
}

func (w *Workload) restartServersLoop() {
	w.After(w.randomDuration(3*time.Second), func() {
		if w.InjectsFaults() {
			w.restartServer(w.rnd.IntN(len(w.servers)))
			w.restartServersLoop()
		}
	})
}

// OnDisasterRecovery must be called before the recovered nodes start.
func (w *Workload) OnDisasterRecovery() {
	w.writer.Origin.Recovery++
	w.writer.RecoveryCount++
	w.keptBeforeRecovery = len(w.keptIDs)
	clear(w.familyBySubject)
	clear(w.contentByOffset)

	for i := range w.servers {
		w.restartServer(i)
	}
}

// DeleteHighestID stops the servers, and registers and permanently deletes a new schema. The servers
// start again once compaction has had time to remove it. One of them has missed the deletion.
func (w *Workload) DeleteHighestID() {
	for _, s := range w.servers {
		s.hasExited = true
	}

	const name = "highest"
	s := &server{Workload: w, state: registry.NewState()}
	deleteSubject := func(isPermanent bool, done func()) {
		s.write(func() (c registry.Change, err error) {
			_, c, err = s.state.DeleteSubject(name, isPermanent)
			return c, err
		}, done)
	}

	resume := func() {
		for i := range w.servers {
			w.restartServer(i)
		}
		w.servers[0].state = s.state
	}

	var v *registry.Version
	s.write(func() (c registry.Change, err error) {
		v, c, err = s.state.Register(name, registry.Request{Text: name}, w.writer, parse)
		return c, err
	}, func() {
		w.checkMeaning(v.ID, name)
		deleteSubject(false, func() {
			deleteSubject(true, func() { w.After(longPauseMax, resume) })
		})
	})
}

func (w *Workload) checkMeaning(id int, text string) {
	if earlier, ok := w.textByID[id]; ok && earlier != text {
		w.Failf("an ID means two schemas", "ID %d was %s, and is now %s", id, earlier, text)
	}
	w.textByID[id] = text
}

func (w *Workload) checkFamily(subject, text string) {
	if family, ok := w.familyBySubject[subject]; ok && family != text[0] {
		w.Failf("incompatible versions are both accepted", "subject %s has family %c and %s", subject, family, text)
	}
	w.familyBySubject[subject] = text[0]
}

// checkContent compares a state with the earlier states at the same offset.
func (w *Workload) checkContent(s *registry.State) {
	var content strings.Builder
	for v := range s.All(true) {
		fmt.Fprintf(&content, "%s/%d=%d,%s,%t ", v.Subject, v.Number, v.ID, v.Text, v.IsDeleted)
	}

	if earlier, ok := w.contentByOffset[s.NextOffset]; ok && earlier != content.String() {
		w.Failf("replays of the registry differ", "at offset %d: %s, and earlier %s", s.NextOffset, &content, earlier)
	}
	w.contentByOffset[s.NextOffset] = content.String()
}

func (w *Workload) shouldInjectFault() bool { return w.InjectsFaults() && w.rnd.IntN(25) == 0 }

func (w *Workload) randomDuration(limit time.Duration) time.Duration {
	return 1 + time.Duration(w.rnd.Int64N(int64(limit)))
}

func (w *Workload) countIf(hasOccurred bool, e Event) {
	if hasOccurred {
		w.CountEvent(e)
	}
}

// familySchema is a schema language in which two schemas are compatible if they have the same first
// letter, their family. Decisions use no other method of schema.Parsed.
type familySchema struct {
	schema.Parsed
	text string
}

func parse(s schema.Source) (schema.Parsed, error) { return familySchema{text: s.Text}, nil }

// NormalForm implements schema.Parsed.
func (f familySchema) NormalForm() string { return f.text }

// Text implements schema.Parsed.
func (f familySchema) Text() (string, error) { return f.text, nil }

// CheckReads implements schema.Parsed.
func (f familySchema) CheckReads(writer schema.Parsed, _ schema.CompareOptions) []schema.Incompatibility {
	if f.text[0] == writer.NormalForm()[0] {
		return nil
	}
	return []schema.Incompatibility{{Reason: "the family differs"}}
}
