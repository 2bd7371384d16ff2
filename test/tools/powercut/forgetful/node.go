package forgetful

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"

	fuse "github.com/hanwen/go-fuse/v2/fs"
	wire "github.com/hanwen/go-fuse/v2/fuse"
)

// node is a file or directory of the FUSE file system. Creating, renaming or deleting it changes
// both underlying directory trees: the live tree, which programs see, and the durable tree, which
// survives a power cut.
type node struct {
	fuse.LoopbackNode
	tracker       *dirtyTracker
	reportedBytes *atomic.Uint64
}

func newNode(root *fuse.LoopbackRoot, f *dirtyTracker, reportedBytes *atomic.Uint64) *node {
	return &node{LoopbackNode: fuse.LoopbackNode{RootData: root}, tracker: f, reportedBytes: reportedBytes}
}

// WrapChild implements fuse.NodeWrapChilder. It makes every child file and directory use this
// package's node type instead of a plain LoopbackNode.
func (n *node) WrapChild(context.Context, fuse.InodeEmbedder) fuse.InodeEmbedder {
	return newNode(n.RootData, n.tracker, n.reportedBytes)
}

// Statfs implements fuse.NodeStatfser.
func (n *node) Statfs(ctx context.Context, out *wire.StatfsOut) syscall.Errno {
	errno := n.LoopbackNode.Statfs(ctx, out)
	if bytes := n.reportedBytes.Load(); errno == 0 && bytes > 0 {
		out.Blocks = bytes / uint64(out.Bsize)
		out.Bfree, out.Bavail = out.Blocks, out.Blocks
	}
	return errno
}

func (n *node) livePath(name string) string {
	return filepath.Join(n.tracker.liveDir, n.Path(n.Root()), name)
}

// mirrorToDurableTree repeats a successful directory operation in the tree of files that survive a
// power cut. errno is the result of the operation in the tree that programs see. If it is 0,
// mirrorToDurableTree calls repeat.
func mirrorToDurableTree(errno syscall.Errno, repeat func() error) syscall.Errno {
	if errno != 0 {
		return errno
	}
	return fuse.ToErrno(repeat())
}

// Create implements fuse.NodeCreater.
func (n *node) Create(
	ctx context.Context, name string, flags, mode uint32, out *wire.EntryOut,
) (*fuse.Inode, fuse.FileHandle, uint32, syscall.Errno) {
	inode, handle, _, errno := n.LoopbackNode.Create(ctx, name, flags, mode, out)
	if errno != 0 {
		return nil, nil, 0, errno
	}
	opened, errno := n.wrapHandle(handle, n.livePath(name), flags)
	return inode, opened, 0, errno
}

// Open implements fuse.NodeOpener.
func (n *node) Open(ctx context.Context, flags uint32) (fuse.FileHandle, uint32, syscall.Errno) {
	handle, _, errno := n.LoopbackNode.Open(ctx, flags)
	if errno != 0 {
		return nil, 0, errno
	}
	opened, errno := n.wrapHandle(handle, n.livePath(""), flags)
	return opened, 0, errno
}

func (n *node) wrapHandle(handle fuse.FileHandle, path string, flags uint32) (fuse.FileHandle, syscall.Errno) {
	p, err := n.tracker.openCopies(path)
	if err != nil {
		return nil, fuse.ToErrno(err)
	}

	if flags&syscall.O_TRUNC != 0 {
		p.dirty.mu.Lock()
		p.dirty.add(0, 1)
		p.dirty.mu.Unlock()
	}
	return &file{handle.(*fuse.LoopbackFile), n.tracker, p}, 0
}

// Setattr implements fuse.NodeSetattrer.
func (n *node) Setattr(
	ctx context.Context, handle fuse.FileHandle, in *wire.SetAttrIn, out *wire.AttrOut,
) syscall.Errno {
	if _, sized := in.GetSize(); !sized || handle != nil {
		return n.LoopbackNode.Setattr(ctx, handle, in, out)
	}

	handle, _, errno := n.Open(ctx, syscall.O_RDWR)
	if errno != 0 {
		return errno
	}
	defer handle.(*file).Release(ctx)
	return n.LoopbackNode.Setattr(ctx, handle, in, out)
}

// Mkdir implements fuse.NodeMkdirer.
func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *wire.EntryOut) (*fuse.Inode, syscall.Errno) {
	inode, errno := n.LoopbackNode.Mkdir(ctx, name, mode, out)
	return inode, mirrorToDurableTree(errno, func() error {
		return os.Mkdir(n.tracker.durablePath(n.livePath(name)), os.FileMode(mode))
	})
}

// Rmdir implements fuse.NodeRmdirer.
func (n *node) Rmdir(ctx context.Context, name string) syscall.Errno {
	return mirrorToDurableTree(n.LoopbackNode.Rmdir(ctx, name), func() error {
		return os.Remove(n.tracker.durablePath(n.livePath(name)))
	})
}

// Unlink implements fuse.NodeUnlinker.
func (n *node) Unlink(ctx context.Context, name string) syscall.Errno {
	return mirrorToDurableTree(n.LoopbackNode.Unlink(ctx, name), func() error {
		return os.Remove(n.tracker.durablePath(n.livePath(name)))
	})
}

// Rename implements fuse.NodeRenamer.
func (n *node) Rename(
	ctx context.Context, name string, parent fuse.InodeEmbedder, newName string, flags uint32,
) syscall.Errno {
	if flags != 0 {
		return syscall.EINVAL
	}
	from := n.livePath(name)
	to := parent.(*node).livePath(newName)
	return mirrorToDurableTree(n.LoopbackNode.Rename(ctx, name, parent, newName, 0), func() error {
		return os.Rename(n.tracker.durablePath(from), n.tracker.durablePath(to))
	})
}

// Link implements fuse.NodeLinker.
func (n *node) Link(
	ctx context.Context, target fuse.InodeEmbedder, name string, out *wire.EntryOut,
) (*fuse.Inode, syscall.Errno) {
	from := target.(*node).livePath("")
	inode, errno := n.LoopbackNode.Link(ctx, target, name, out)
	return inode, mirrorToDurableTree(errno, func() error {
		return os.Link(n.tracker.durablePath(from), n.tracker.durablePath(n.livePath(name)))
	})
}

// Symlink implements fuse.NodeSymlinker. It is unsupported, because the servers under test need no
// symlinks.
func (n *node) Symlink(context.Context, string, string, *wire.EntryOut) (*fuse.Inode, syscall.Errno) {
	return nil, syscall.ENOTSUP
}

// Mknod implements fuse.NodeMknoder. It is unsupported; the kernel uses Create for regular files.
func (n *node) Mknod(context.Context, string, uint32, uint32, *wire.EntryOut) (*fuse.Inode, syscall.Errno) {
	return nil, syscall.ENOTSUP
}

// Tmpfile implements fuse.NodeTmpfiler. It is unsupported, because a file without a name cannot be
// mirrored in the directory of data that survives a power cut.
func (n *node) Tmpfile(
	context.Context, uint32, uint32, *wire.EntryOut,
) (*fuse.Inode, fuse.FileHandle, uint32, syscall.Errno) {
	return nil, nil, 0, syscall.ENOTSUP
}

// CopyFileRange implements fuse.NodeCopyFileRanger. It returns ENOSYS, so that the kernel falls
// back to reads and writes, which are tracked.
func (n *node) CopyFileRange(
	context.Context, fuse.FileHandle, uint64, *fuse.Inode, fuse.FileHandle, uint64, uint64, uint64,
) (uint32, syscall.Errno) {
	return 0, syscall.ENOSYS
}
