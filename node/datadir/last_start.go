package datadir

import (
	"encoding/json"
	"os"
	"path/filepath"

	"github.com/multiraftd/multiraftd/raftcore"
)

// lastStartInfoFile is the name of the file that holds the settings of the node's latest start (a
// LastStart).
const lastStartInfoFile = "last-start.json"

// LastStart holds the identity and settings that a node was last started with. It is saved for
// commands such as "multiraftd recover", which run in another process. The node itself never reads
// it.
type LastStart struct {
	NodeID      raftcore.NodeID `json:"node_id"`
	Bootstrap   string          `json:"bootstrap,omitempty"` // the --bootstrap list; may be empty
	ListenAddrs []string        `json:"listen_addrs"`
	Settings    string          `json:"settings"` // a copy of Config.StartSettings
}

// Save writes l to the data directory dir.
func (l LastStart) Save(dir string) error {
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	return writeFileSynced(filepath.Join(dir, StoreDir), lastStartInfoFile, string(text))
}

// ReadLastStart reads the saved settings of the node's latest start. ok is false if the file is
// missing or unreadable, or if a power loss left it incomplete.
func ReadLastStart(dataDir string) (record LastStart, ok bool) {
	text, err := os.ReadFile(filepath.Join(dataDir, StoreDir, lastStartInfoFile))
	if err != nil || json.Unmarshal(text, &record) != nil {
		return LastStart{}, false
	}
	return record, true
}

// StartSettings returns the text that describes how the node in data directory dir was last
// started (Config.StartSettings). It returns "" if the node recorded no such text.
func StartSettings(dir string) string {
	record, _ := ReadLastStart(dir) // if the file is missing, record.Settings is ""
	return record.Settings
}
