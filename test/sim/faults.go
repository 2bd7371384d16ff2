package main

import (
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/transport"
)

// faultKind names what can go wrong. Each is counted when it takes effect, not when it is drawn.
type faultKind int

const (
	lost faultKind = iota
	doubled
	delayed
	late
	overtaken
	cutOneWay
	cutOff
	muted
	split
	crash
	crashAll
	crashInCommit
	unsyncedLost
	writeError
	readError
	slowDisk
	stalledDisk
	clockJump
	clockDrift
	pause
	goneTrue
	goneFalse
	requestLost
	answerLost
	retry
	rebirth
	moved
	handedOver
	deletedReplica
	chunkLost
	chunkSpoilt
	logReplaced
	joined
	drained
	fullDisk
	refusedFull
	topicDeleted
	topicAgain
	balanced
	staleMet
	staleLeft
	parted
	usurped
	toldToStop
	replaced
	clockWrong
	settingsAltered
	upgraded
	dozed
	forgot
	resized
	takenBack
	erased
	consumerDied
	agreed
	begunLater
	rotted
	rulesChanged
	changeRefused
	unsure
	disksLost
	oldDisks
	laidAside
	undeleted
	lingered
	repaired
	sequenceRestarted
	offsetConfirmed
	faultKinds
)

var faultNames = [faultKinds]string{
	"frames lost", "frames doubled", "frames delayed", "frames very late", "frames overtaken", "one-way cuts", "nodes cut off", "nodes that are not heard", "splits",
	"crashes", "crashes of all", "crashes in a commit", "crashes that lost unsynced writes", "write errors", "read errors",
	"slow disks", "stalled disks", "clock jumps", "drifting clocks", "pauses", "news of a process's end", "false news of it",
	"requests lost", "answers lost", "batches sent again", "producers reborn",
	"partitions moved", "leaders handed over", "replicas deleted",
	"snapshot streams broken", "snapshot chunks spoilt", "logs replaced by snapshots",
	"nodes joined", "nodes drained",
	"full disks", "appends refused by full disks", "topics deleted", "topics created again", "leaders moved for balance", "old leaders that met others than the new one", "leaders that handed over and do not hear of it", "changes of members that those who stay do not hear of", "leaders that are answered when they have been succeeded",
	"nodes told to stop", "nodes whose replicas were replaced", "clocks years off", "settings altered", "clusters upgraded",
	"programs that slept before they tried again", "producers that were forgotten",
	"topics given another number of replicas", "moves taken back", "records deleted by clients",
	"consumers that died", "generations that consumers agreed on", "partitions that begin at another offset than 0",
	"replicas that lost entries",
	"changes of users and rules", "refused ones", "calls to nodes that may lack the latest rules",
	"clusters that lost most disks of a group", "old disks that came back",
	"topics deleted by mistake", "topics taken back",
	"joint memberships that lasted",
	"entries repaired in place", "producers that restarted their sequence", "offsets beyond a leader's stored log",
}

func (k faultKind) String() string { return faultNames[k] }

// faultInjector draws random faults by the weights of the world's shape, and injects them.
type faultInjector struct {
	w      *world
	faulty bool // faults are drawn
}

// unleash turns the faults on.
func (fi *faultInjector) unleash() {
	w := fi.w
	fi.faulty = true
	w.network.net.SetFaults(w.network.networkShape())
	w.network.lossy = w.shape.lossPerMille+w.shape.latePerMille > 0
	w.clients.churn()
	w.leaderFaults.usurpLater()
	for _, n := range w.nodes {
		if n.clock.drift != 1 {
			w.fire(clockDrift, "node %d's clock runs at %.2f", n.id, n.clock.drift)
		}
	}
	w.loop.after(w.between(0, w.shape.pace), fi.strike)
}

// appease ends the faults of the network and the disks. Nodes that are down stay so; those that were told to stop have.
func (fi *faultInjector) appease() {
	w := fi.w
	fi.faulty, w.network.lossy = false, false
	w.network.era++
	w.network.net.SetFaults(transport.Faults{DelayMin: time.Millisecond, DelayMax: 2 * time.Millisecond})
	for at, n := range w.network.cuts { // healing does nothing by itself: the order does not matter
		if n > 0 {
			w.network.net.Heal(at[0], at[1])
		}
	}
	w.network.cuts, w.network.connected = map[[2]uint64]int{}, w.loop.now
	for _, n := range w.nodes {
		if n.up && n.stopping {
			n.crash()
			n.start()
		}
		n.empty()
		if n.disk != nil {
			n.disk.writesLeft, n.disk.readsLeft, n.disk.crashLeft = min(n.disk.writesLeft, 0), 0, 0
			n.disk.slowness, n.disk.stalled = 0, w.loop.now
			n.disk.unstall()
		}
		if n.paused {
			n.resume()
		}
	}
}

// strike does one thing now, and the next one later, while faults are on.
func (fi *faultInjector) strike() {
	if !fi.faulty {
		return
	}
	fi.inject(fi.draw())
	fi.w.loop.after(fi.w.between(20*time.Millisecond, fi.w.shape.pace), fi.strike)
}

func (fi *faultInjector) draw() faultKind {
	total := 0
	for _, n := range fi.w.shape.weights {
		total += n
	}
	if total == 0 {
		return faultKinds
	}
	left := fi.w.rnd.IntN(total)
	for k, n := range fi.w.shape.weights {
		if left < n {
			return faultKind(k)
		}
		left -= n
	}
	return faultKinds
}

func (fi *faultInjector) inject(k faultKind) {
	w := fi.w
	n := w.nodes[w.rnd.IntN(len(w.nodes))]
	if w.chance(300) { // leaders are where it hurts
		if l := w.someLeader(); l != nil {
			n = l
		}
	}
	switch k {
	case cutOneWay, cutOff, muted, split:
		w.network.partition(k, n)
	case crash, crashAll, crashInCommit:
		fi.powerLoss(k, n)
	case writeError, readError, slowDisk, stalledDisk:
		fi.diskFault(k, n)
	case fullDisk:
		if !w.returning.regrets() {
			w.space.fill(n)
		}
	case clockJump:
		n.clock.skew = w.between(-skewMax, skewMax)
		w.fire(k, "node %d's clock jumps to %d", n.id, n.clock.NowMillis())
	case pause:
		fi.pauseProcess(n)
	case goneFalse:
		if m := w.other(n); n.up && m.up {
			w.fire(k, "node %d hears, wrongly, that node %d has ended", n.id, m.id)
			n.core.Gone(m.id)
		}
	case rebirth:
		if p := w.clients.producers[w.rnd.IntN(len(w.clients.producers))]; p.idempotent() && !p.stopped {
			w.fire(k, "")
			p.rebirth()
		}
	case moved:
		w.copies.move()
	case handedOver:
		w.leaderFaults.handOver()
	case toldToStop:
		w.leaderFaults.tellToStop(n)
	}
}

// Elections are where it hurts: some candidates' disks stall, and some leaders lose power when they have just been
// elected, most of those that would forget it.
const (
	stallCandidateMille = 100
	crashElectedMille   = 100
	crashUnsyncedMille  = 700
)

func (fi *faultInjector) strikeCandidate(n *node) {
	w := fi.w
	if !fi.faulty || w.shape.weights[stalledDisk] == 0 || !w.chance(stallCandidateMille) {
		return
	}
	d := w.between(20*time.Millisecond, 300*time.Millisecond)
	w.fire(stalledDisk, "node %d's disk stalls for %v while it campaigns", n.id, d)
	n.disk.stall(d)
}

func (fi *faultInjector) strikeElected(n *node, s *actors.Status) {
	w := fi.w
	if !fi.faulty || w.shape.weights[crash] == 0 {
		return
	}
	mille := crashElectedMille
	if synced, err := store.Inspect(n.mem.Synced(), s.Group); err == nil && synced.Term < s.Term {
		mille = crashUnsyncedMille
	}
	if !w.chance(mille) {
		return
	}
	life := n.life
	w.loop.after(w.between(0, 20*time.Millisecond), func() {
		if n.alive(life) {
			kept, unsynced := n.crash()
			w.fire(crash, "node %d loses power after its election, %d of %d unsynced commits stay", n.id, kept, unsynced)
			n.restartLater(w.between(10*time.Millisecond, electionTimeout))
		}
	})
}

func (fi *faultInjector) powerLoss(k faultKind, n *node) {
	w := fi.w
	switch k {
	case crash:
		if !n.up {
			return
		}
		kept, unsynced := n.crash()
		w.fire(k, "node %d loses power, %d of %d unsynced commits stay", n.id, kept, unsynced)
		n.restartLater(3 * time.Second)
		fi.spreadNews(n)
	case crashAll:
		w.fire(k, "all nodes lose power")
		for _, n := range w.nodes {
			if n.up {
				n.crash()
				n.restartLater(500 * time.Millisecond)
			}
		}
	case crashInCommit:
		if n.up && n.disk.crashLeft == 0 {
			n.disk.crashLeft = 1 + w.rnd.IntN(20)
		}
	}
}

// spreadNews lets the others hear that a process has ended: its connections broke.
func (fi *faultInjector) spreadNews(n *node) {
	w := fi.w
	for _, m := range w.nodes {
		if m == n || !w.chance(500) {
			continue
		}
		life := m.life
		w.loop.after(w.between(0, 50*time.Millisecond), func() {
			if m.alive(life) {
				w.fire(goneTrue, "")
				m.core.Gone(n.id)
			}
		})
	}
}

func (fi *faultInjector) diskFault(k faultKind, n *node) {
	w := fi.w
	if !n.up || n.doomed {
		return
	}
	d, heal := n.disk, w.between(100*time.Millisecond, 4*time.Second)
	switch k {
	case writeError:
		d.writesLeft = 1 + w.rnd.IntN(40)
	case readError:
		d.readsLeft = 1 + w.rnd.IntN(60)
		w.loop.after(2*time.Second, func() { // somebody looks at the failed replica and restarts the node
			if n.alive(d.life) && n.doomed {
				n.exit(errIO)
			}
			d.readsLeft = 0
		})
	case slowDisk:
		d.slowness = w.between(5*time.Millisecond, 80*time.Millisecond)
		w.fire(k, "node %d's disk takes up to %v for %v", n.id, d.slowness, heal)
		w.loop.after(heal, func() { d.slowness, d.quiet = 0, w.loop.now })
	case stalledDisk:
		w.fire(k, "node %d's disk stalls for %v", n.id, heal)
		d.stall(heal)
	}
}

func (fi *faultInjector) pauseProcess(n *node) {
	if !n.up || n.paused {
		return
	}
	life, d := n.life, fi.w.between(50*time.Millisecond, 3*time.Second)
	this := n.pause()
	fi.w.fire(pause, "node %d is paused for %v", n.id, d)
	fi.w.loop.after(d, func() {
		if n.alive(life) && n.pauses == this {
			n.resume()
		}
	})
}
