package cgroup

import (
	"path"
	"slices"
	"strings"
)

// mount is a line of /proc/self/mountinfo.
type mount struct {
	root    string // the directory of the file system that appears at point
	point   string
	kind    string
	options string // in cgroup version 1, these include the controllers
}

func parseMounts(text string) (mounts []mount) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace
	for line := range strings.SplitSeq(text, "\n") {
		before, after, _ := strings.Cut(line, " - ")
		if place, system := strings.Split(before, " "), strings.Split(after, " "); len(place) > 4 && len(system) > 2 {
			mounts = append(mounts, mount{unescape(place[3]), unescape(place[4]), system[0], system[2]})
		}
	}
	return mounts
}

func fromLXCFS(file string, mounts []mount) bool {
	return slices.ContainsFunc(mounts, func(m mount) bool { return m.point == file && m.kind == "fuse.lxcfs" })
}

// groupOf returns the group that a controller applies to the process, given /proc/self/cgroup. If
// both versions are in use, version 2 has only the controllers that version 1 does not list.
func groupOf(controller, groups string) (group string, version1 bool) {
	for line := range strings.SplitSeq(groups, "\n") {
		switch fields := strings.SplitN(line, ":", 3); {
		case len(fields) < 3:
		case listed(controller, fields[1]):
			return fields[2], true
		case fields[1] == "":
			group = fields[2]
		}
	}
	return group, false
}

func listed(name, list string) bool { return slices.Contains(strings.Split(list, ","), name) }

// directories returns the directories in which a controller may have a limit for the process.
func directories(controller, groups string, mounts []mount) (dirs []string) {
	group, version1 := groupOf(controller, groups)
	if group == "" {
		return nil
	}
	kind, usual := "cgroup2", "/sys/fs/cgroup"
	if version1 {
		kind, usual = "cgroup", path.Join(usual, controller)
	}
	for _, m := range mounts {
		below, contains := strings.CutPrefix(group+"/", strings.TrimSuffix(m.root, "/")+"/")
		if contains && m.kind == kind && (!version1 || listed(controller, m.options)) {
			dirs = append(dirs, ancestors(m.point, below)...)
		}
	}
	if dirs == nil { // a sandbox may provide the files without listing a matching mount
		return ancestors(usual, group)
	}
	return dirs
}

// ancestors returns the directories from a group's up to the mount point.
func ancestors(point, group string) (dirs []string) {
	for dir := path.Clean("/" + group); dir != "/"; dir = path.Dir(dir) {
		dirs = append(dirs, path.Join(point, dir))
	}
	return append(dirs, point)
}
