package main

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
