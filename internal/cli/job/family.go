package job

import (
	"bytes"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// process is an entry of the system's process table.
type process struct{ pid, parent int }

// family returns the PIDs of the processes for which isRoot is true, and of their descendants.
// Parents come first, so that a shell is killed before it can notice that a command has died and
// start the next one.
func family(isRoot func(process) bool) (pids []int) {
	all := processes()
	roots, children := map[int]bool{}, map[int][]int{}
	for _, p := range all {
		roots[p.pid] = isRoot(p)
		children[p.parent] = append(children[p.parent], p.pid)
	}
	seen := map[int]bool{} // guards against cycles: the process table is not read atomically
	var add func(pid int)
	add = func(pid int) {
		if !seen[pid] {
			seen[pid] = true
			pids = append(pids, pid)
			for _, child := range children[pid] {
				add(child)
			}
		}
	}
	for _, p := range all {
		if roots[p.pid] && !roots[p.parent] {
			add(p.pid)
		}
	}
	return pids
}

func hasMarker(pid int, marker string) bool {
	// Exclude this process. The guard has the marker among its arguments, and macOS returns a
	// process's arguments together with its environment.
	return pid != os.Getpid() && bytes.Contains(environment(pid), []byte(marker))
}

func signalAll(pids []int, s syscall.Signal) {
	for _, pid := range pids {
		_ = syscall.Kill(pid, s) // it may have exited, or belong to another user
	}
}

// killMarked sends SIGKILL to every process whose environment contains marker, and to its
// descendants, until none is left. Run uses it when the guard process has died.
func killMarked(marker string) {
	for pause := sweeps.Min; ; pause = sweeps.Next(pause) {
		pids := family(func(p process) bool { return hasMarker(p.pid, marker) })
		if len(pids) == 0 {
			return
		}
		signalAll(pids, syscall.SIGKILL)
		time.Sleep(pause)
	}
}

// executable returns a path of this process's binary.
func executable() (string, error) {
	const self = "/proc/self/exe" // also works after an upgrade has replaced the file
	if _, err := os.Stat(self); err == nil {
		return self, nil
	}
	if path, err := os.Executable(); err == nil {
		return path, nil
	}
	return exec.LookPath(os.Args[0])
}
