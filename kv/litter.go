package kv

import (
	"slices"
	"strings"
)

// litter lists names that file systems and tools create on their own, especially in the root
// directory of a disk.
var litter = []string{
	"lost+found", "aquota.user", "aquota.group", "quota.user", "quota.group", // ext4, xfs
	"@eaDir", "#recycle", "#snapshot", "$RECYCLE.BIN", "System Volume Information", // network shares
}

// Litter reports whether a file or directory with this name can be ignored when deciding whether
// its parent directory is in use. That includes all hidden names (.Trash-0, .snapshot, .nfs0001),
// because no database consists of hidden files only.
func Litter(name string) bool {
	return strings.HasPrefix(name, ".") || slices.Contains(litter, name)
}
