package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/node/internal/hostcheck"
	"github.com/multiraftd/multiraftd/node/tracing"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
)

// CheckStart returns a [*UsageError] that lists the problems that would make [Start] fail on this
// machine, or nil. After [Config.Validate], it checks the open file limit, the audit log, the
// listen addresses, the data directory and the trace exporter. It does not contact other nodes.
//
// CheckStart changes no file and takes no lock. It binds each listen address for a moment.
//
// If a node is running on DataDir, CheckStart checks whether c would work after that node has
// stopped. Do not call CheckStart in the process that runs that node, because the check would
// release the process's file lock on the data.
func (c *Config) CheckStart(ctx context.Context) error {
	if err := c.Validate(); err != nil {
		return err
	}

	var faults []string
	report := func(flag string, err error) {
		switch {
		case err == nil:
		case strings.HasPrefix(err.Error(), "--"): // the message already names its flag
			faults = append(faults, err.Error())
		default:
			faults = append(faults, flag+": "+err.Error())
		}
	}

	report("--client-connections-max", c.checkConnectionLimit())
	report("--audit-log", c.checkAuditLogPath())
	isRunning := false
	if c.KV == nil {
		var err error
		isRunning, err = c.checkDataDirUsable()
		report("--data-dir", err)
	}

	faults = append(faults, c.listenAddrProblems(isRunning)...)
	report("--otlp-endpoint", c.checkTraceExporter(ctx))
	if len(faults) > 0 {
		return &UsageError{faults}
	}
	return nil
}

// checkAuditLogPath checks the path in Config.AuditLog. It returns an error if Start would fail to
// open the file, or if the file would make the data directory unusable.
func (c *Config) checkAuditLogPath() error {
	if c.AuditLog == "" {
		return nil
	}

	file, fileErr := resolvePath(c.AuditLog)
	dataDir, dirErr := resolvePath(c.DataDir)
	if err := cmp.Or(fileErr, dirErr); err != nil {
		return err
	}

	const separator = string(filepath.Separator)
	if c.KV == nil &&
		(filepath.Dir(file) == dataDir && !datadir.IsAllowedName(filepath.Base(file)) ||
			strings.HasPrefix(dataDir+separator, file+separator)) {
		return fmt.Errorf("%s overlaps the data directory %s, which must contain only the node's data; "+
			"put the audit log in another directory", c.AuditLog, c.DataDir)
	}

	return hostcheck.CheckFileWritable(c.AuditLog)
}

// resolvePath returns name as an absolute path. It resolves the symbolic links in the part of the
// path that exists.
func resolvePath(name string) (string, error) {
	name, err := filepath.Abs(name)
	if err != nil || name == filepath.Dir(name) {
		return name, err
	}
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		return resolved, nil
	}

	dir, err := resolvePath(filepath.Dir(name))
	return filepath.Join(dir, filepath.Base(name)), err
}

// checkDataDirUsable returns an error if Start would reject the data directory. isRunning reports
// whether a node is using the directory, even if there is an error.
func (c *Config) checkDataDirUsable() (isRunning bool, err error) {
	lockFile := filepath.Join(c.DataDir, datadir.StoreDir, datadir.StoreLockFile)
	isRunning, lockErr := hostcheck.MayBeLocked(lockFile)
	if err := cmp.Or(datadir.Check(c.DataDir), datadir.CheckNotExcluded(c.DataDir),
		hostcheck.CheckDirWritable(c.DataDir),
		hostcheck.CheckDirWritable(filepath.Join(c.DataDir, datadir.StoreDir)),
		hostcheck.CheckDirWritable(filepath.Join(c.DataDir, datadir.JournalDir)),
		hostcheck.CheckDirWritable(filepath.Join(c.DataDir, disk.SealedDirName)), lockErr); err != nil {
		return isRunning, err
	}

	if isRunning {
		// The running node has locked its key-value store. Read its node ID and bootstrap list from
		// the separate file that it wrote at startup.
		last, ok := datadir.ReadLastStart(c.DataDir)
		if !ok {
			return true, nil
		}
		return true, c.checkPeerCertMatchesNode(resolveIdentity(
			store.Node{NodeID: last.NodeID, Bootstrap: last.Bootstrap}, true, *c))
	}

	if !datadir.HasStore(c.DataDir) {
		if err := disk.CheckComplete(c.readOnlyStoreOptions()); err != nil {
			return false, datadir.OpenError(err, c.DataDir, c.ID)
		}
		return false, c.checkPeerCertMatchesNode(resolveIdentity(store.Node{}, false, *c))
	}
	return false, cmp.Or(hostcheck.CheckFileWritable(lockFile), c.checkStoreOfStoppedNode())
}

func (c *Config) readOnlyStoreOptions() disk.PebbleOptions {
	return disk.PebbleOptions{
		Dir:             filepath.Join(c.DataDir, datadir.StoreDir),
		JournalDir:      filepath.Join(c.DataDir, datadir.JournalDir),
		ReadWithoutLock: true,
		OnMissingTail:   datadir.WarnOffline,
	}
}

// checkStoreOfStoppedNode checks that the key-value store of a stopped node can be opened and that
// its identity and metadata are valid. It opens the store as Start does, but changes nothing on
// disk.
func (c *Config) checkStoreOfStoppedNode() (err error) {
	kv, err := disk.OpenReadOnly(c.readOnlyStoreOptions())
	if err != nil {
		return datadir.OpenError(err, c.DataDir, c.ID)
	}
	defer func() { err = errors.Join(err, kv.Close()) }()

	self, err := loadIdentity(kv, *c)
	if err := c.checkPeerCertMatchesNode(self, err); err != nil {
		return err
	}
	return datadir.CheckMetadataIntact(kv, self.NodeID)
}

// checkPeerCertMatchesNode returns an error if the peer TLS certificate was issued for a node ID
// other than self.NodeID. If err is not nil, the function returns err, so that callers can pass the
// results of loadIdentity or resolveIdentity directly.
func (c *Config) checkPeerCertMatchesNode(self store.Node, err error) error {
	if err != nil || self.NodeID == 0 {
		return err
	}
	// Ignore problems with the files: Validate has already reported them.
	certs, _ := c.loadCerts(new(certCounters))
	return certs.peer.Own(uint64(self.NodeID))
}

// listenAddr is a listen address and the flag that sets it.
type listenAddr struct{ flag, addr string }

// listenAddrs returns all addresses that the node listens on.
func (c *Config) listenAddrs() []listenAddr {
	all := []listenAddr{{"--client-addr", c.ClientAddr}, {"--peer-addr", c.PeerAddr}, {"--http-addr", c.HTTPAddr}}
	for _, addr := range c.KafkaAddrs {
		all = append(all, listenAddr{"--kafka-addr", addr})
	}
	return slices.DeleteFunc(all, func(l listenAddr) bool { return l.addr == "" })
}

// listenAddrProblems returns a message for each address that Start could not listen on. If a node is
// running on the data directory, the addresses of that node count as free.
func (c *Config) listenAddrProblems(isRunning bool) (problems []string) {
	last, hasRecord := datadir.ReadLastStart(c.DataDir)
	all := c.listenAddrs()
	for i, l := range all {
		overlaps := func(other string) bool { return listenAddrsOverlap(l.addr, other) }
		if j := slices.IndexFunc(all[:i], func(other listenAddr) bool { return overlaps(other.addr) }); j >= 0 {
			problems = append(problems, fmt.Sprintf(
				"%s %s uses the same port as %s %s: give each listener its own port",
				l.flag, l.addr, all[j].flag, all[j].addr))
			continue
		}

		lis, err := c.listen(l.addr)
		if err == nil {
			err = lis.Close()
		}

		isOwnAddr := portable.IsAddrInUse(err) && isRunning &&
			(!hasRecord || slices.ContainsFunc(last.ListenAddrs, overlaps))
		if err != nil && !isOwnAddr {
			problems = append(problems, fmt.Sprintf("%s: %v", l.flag, err))
		}
	}
	return problems
}

// listenAddrsOverlap reports whether listening on a prevents listening on b.
func listenAddrsOverlap(a, b string) bool {
	x, errX := net.ResolveTCPAddr("tcp", a)
	y, errY := net.ResolveTCPAddr("tcp", b)
	return errX == nil && errY == nil && x.Port != 0 && x.Port == y.Port &&
		(x.IP.Equal(y.IP) || isWildcardAddr(a) || isWildcardAddr(b))
}

// checkTraceExporter validates the tracing settings, including the OTEL_* environment variables, by
// creating and closing the OTLP exporter. This opens no connection, because the exporter has no
// spans to send.
func (c *Config) checkTraceExporter(ctx context.Context) error {
	if c.Tracing.Exporter != nil {
		return nil
	}
	tracer, err := tracing.New(ctx, c.Tracing)
	if err != nil {
		return err
	}
	return tracer.Close(ctx)
}
