package cgroup

import (
	"cmp"
	"math"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"
)

const (
	physical = 64 << 30
	half     = "536870912"
	unified  = "1 0 0:1 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n"
	lxcfs    = "2 0 0:2 /proc/meminfo /proc/meminfo rw - fuse.lxcfs lxcfs rw\n" +
		"3 0 0:2 /proc/cpuinfo /proc/cpuinfo rw - fuse.lxcfs lxcfs rw\n"
)

// files maps paths to contents. A relative path is below /sys/fs/cgroup.
type files map[string]string

func tree(groups, mounts string, f files) fstest.MapFS {
	root := fstest.MapFS{
		"proc/self/cgroup": {Data: []byte(groups + "\n")}, "proc/self/mountinfo": {Data: []byte(mounts)},
		"proc/meminfo": {Data: []byte("MemTotal:  67108864 kB\n")},
	}
	for name, text := range f {
		name, absolute := strings.CutPrefix(name, "/")
		if !absolute {
			name = "sys/fs/cgroup/" + name
		}
		root[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	return root
}

var layouts = map[string]struct {
	groups, mounts string
	files          files
	mebibytes      int64
	cpus           float64
}{
	"no cgroups":        {},
	"unlimited":         {"0::/a", unified, files{"a/memory.max": "max", "a/cpu.max": "max 100000"}, 0, 0},
	"malformed":         {"x\n0::/", "1 - x\n", files{"memory.max": "none", "cpu.max": "1 0"}, 0, 0},
	"container":         {"0::/", unified, files{"memory.max": half, "cpu.max": "150000 100000"}, 512, 1.5},
	"above the machine": {"0::/", unified, files{"memory.max": "99999999999"}, 0, 0},
	"throttled":         {"0::/", unified, files{"memory.max": "1073741824", "memory.high": half}, 512, 0},
	"parent": {"0::/a/b:c d", unified, files{
		"a/memory.max": half, "a/b:c d/memory.max": "1073741824", "a/cpu.max": "2 1", "a/b:c d/cpu.max": "3 1",
	}, 512, 2},
	"child": {"0::/a/b:c d", unified, files{
		"a/memory.max": "1073741824", "a/b:c d/memory.max": half, "a/cpu.max": "3 1", "a/b:c d/cpu.max": "2 1",
	}, 512, 2},
	"escaped mount": {`0::/a\x2db/c`, `1 0 0:1 /a\134x2db /my\040groups rw - cgroup2 none rw`, files{"/my groups/c/memory.max": half}, 512, 0},
	"foreign mount": {"0::/ab", "1 0 0:1 /a /other rw - cgroup2 none rw\n" + unified, files{"/other/memory.max": half}, 0, 0},
	"both versions": {
		"5:cpuset:/x\n4:cpu,cpuacct:/a/b\n3:memory:/c\n0::/x",
		unified + "1 0 0:1 / /c rw - cgroup cgroup rw,cpu,cpuacct\n1 0 0:1 / /m rw - cgroup cgroup rw,memory",
		files{"/m/c/memory.limit_in_bytes": half, "/c/a/cpu.cfs_quota_us": "50000", "/c/a/cpu.cfs_period_us": "100000"},
		512, 0.5,
	},
	"version 1, unlimited": {"4:memory:/\n3:cpu:/", "", files{
		"memory/memory.limit_in_bytes": "9223372036854771712", "cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000",
	}, 0, 0},
	"version 1, no mount listed": {"4:memory:/docker/x", "", files{"memory/memory.limit_in_bytes": half}, 512, 0},
	"version 1, hidden parent": {"4:memory:/task/x", "1 0 0:1 /task/x /m rw - cgroup cgroup rw,memory", files{
		"/m/memory.limit_in_bytes": "9223372036854771712", "/m/memory.stat": "rss 1\nhierarchical_memory_limit " + half,
	}, 512, 0},
	"equal to MemTotal": {"0::/", unified, files{"memory.max": half, "/proc/meminfo": "MemTotal: 524288 kB"}, 512, 0},
	"LXCFS, hidden parent": {"0::/", unified + lxcfs, files{
		"/proc/meminfo": "MemTotal: 524288 kB", "/proc/cpuinfo": "processor\t: 0\nmodel name\t: a processor\n\nprocessor\t: 1",
	}, 512, 2},
	"LXCFS, unlimited":  {"0::/", unified + lxcfs, nil, 0, 0},
	"LXCFS, no memory":  {"0::/", unified + lxcfs, files{"memory.max": half, "/proc/meminfo": "MemTotal: 0 kB"}, 512, 0},
	"large, no meminfo": {"0::/", unified, files{"memory.max": "34359738368", "/proc/meminfo": ""}, 32 << 10, 0},
}

func TestLayouts(t *testing.T) {
	for name, c := range layouts {
		l := find(tree(c.groups, c.mounts, c.files), physical)
		if got, want := l.Memory(), c.mebibytes<<20; got != want {
			t.Errorf("%s: the memory limit is %d, want %d", name, got, want)
		}
		if got, want := l.quota(), cmp.Or(c.cpus, math.Inf(1)); got != want {
			t.Errorf("%s: the CPU limit is %v, want %v", name, got, want)
		}
	}
}

func TestCPULimitChanges(t *testing.T) {
	root := tree("0::/", unified, nil)
	l := find(root, physical)
	all := float64(min(runtime.GOMAXPROCS(0), runtime.NumCPU()))
	for text, want := range map[string]float64{"50000 100000": 0.5, "max 100000": all, "900000000 100000": all} {
		root["sys/fs/cgroup/cpu.max"] = &fstest.MapFile{Data: []byte(text)}
		if got := l.CPUs(); got != want {
			t.Errorf("with %q, %v CPUs may be used, want %v", text, got, want)
		}
	}
}

func FuzzLimits(f *testing.F) {
	for _, c := range layouts {
		f.Add(c.groups, c.mounts, c.files["/proc/meminfo"], c.files["memory.max"], c.files["cpu.max"])
	}
	f.Fuzz(func(t *testing.T, groups, mounts, meminfo, memory, cpu string) {
		l := find(tree(groups, mounts, files{"/proc/meminfo": meminfo, "memory.max": memory, "cpu.max": cpu}), 0)
		if limit, machine := l.Memory(), l.MachineMemory(); limit < 0 || limit > machine || machine == 0 || l.CPUs() <= 0 {
			t.Errorf("%d of %d bytes and %v CPUs may be used", limit, machine, l.CPUs())
		}
	})
}

func TestThrottlingIsThatOfTheLowestLimit(t *testing.T) {
	for limit, want := range map[string]int64{"1 1": 7, "3 1": 2} {
		l := find(tree("0::/a/b", unified, files{
			"a/cpu.max": limit, "a/cpu.stat": "nr_periods 70\nnr_throttled 7",
			"a/b/cpu.max": "2 1", "a/b/cpu.stat": "nr_periods 20\nnr_throttled 2",
		}), physical)
		if periods, throttled := l.Throttled(); periods != 10*want || throttled != want {
			t.Errorf("with a parent's limit of %q, %d of %d periods were throttled, want %d", limit, throttled, periods, want)
		}
	}
}

func TestOnlyTheMemoryOfAParentIsShared(t *testing.T) {
	for name, c := range layouts {
		if got := find(tree(c.groups, c.mounts, c.files), physical).MemoryShared(); got != strings.HasSuffix(name, "parent") {
			t.Errorf("%s: shared is %v", name, got)
		}
	}
}

func TestWorkersFollowTheQuota(t *testing.T) {
	for quota, want := range map[float64]int{0.5: 2, 2.5: 3, 8: 8, 100: 64, math.Inf(1): 64} {
		if got, single := procs(64, quota), procs(1, quota); got != want || single != 1 {
			t.Errorf("a quota of %v gives %d of 64 CPUs, and %d of one", quota, got, single)
		}
	}
}
