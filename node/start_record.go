package node

import (
	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// writeLastStartInfo saves the settings that the node was started with, for "multiraftd recover".
// A failure is only logged, because the node can run without the file.
func (r *registration) writeLastStartInfo() {
	if r.cfg.KV != nil || r.cfg.StartSettings == "" {
		return
	}

	self := r.identity()
	record := datadir.LastStart{NodeID: self.NodeID, Bootstrap: self.Bootstrap, Settings: r.cfg.StartSettings}
	for _, l := range r.cfg.listenAddrs() {
		record.ListenAddrs = append(record.ListenAddrs, l.addr)
	}

	if err := record.Save(r.cfg.DataDir); err != nil {
		r.cfg.Logger.Warn("cannot record the node's settings in the data directory: "+
			"multiraftd recover will print incomplete start commands", "err", err)
	}
}

// markRecoveryStarted lets "multiraftd recover" notice later that the node's recovery has been undone. A failure
// is only logged, so that the node can start on a full disk.
func markRecoveryStarted(cfg Config, self store.Node) {
	if cfg.KV != nil || self.Recovery == 0 {
		return
	}

	safetyCopy := datadir.SafetyCopyOf(cfg.DataDir, recovery.RecoveryNumber(self.Recovery).String())
	if err := safetyCopy.MarkStarted(); err != nil {
		cfg.Logger.Warn("cannot write to the safety copy: do not use it to undo the disaster recovery", "err", err)
	}
}
