//! The shared libraries that a program of an ordinary build needs in a root of its own.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::error::{Error, system};

/// Shared libraries of a program; none for a static one.
pub(crate) fn libraries(program: &Path) -> Result<Vec<PathBuf>, Error> {
    let output = Command::new("ldd").arg(program).output().map_err(system("run ldd"))?;
    Ok(paths(&String::from_utf8_lossy(&output.stdout)))
}

/// Paths in the output of `ldd`, whose lines are `libc.so.6 => /lib/libc.so.6 (0x..)` or `/lib64/ld-linux-x86-64.so.2 (0x..)`.
fn paths(text: &str) -> Vec<PathBuf> {
    let path = |line: &str| {
        let line = line.split_once("=>").map_or(line, |(_, path)| path);
        let path = line.split_whitespace().next()?;
        path.starts_with('/').then(|| PathBuf::from(path))
    };
    text.lines().filter_map(path).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_libraries_of_a_program_are_those_with_a_path() {
        let text = "\tlinux-vdso.so.1 (0x1)\n\tlibm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x2)\n\
                    \t/lib64/ld-linux-x86-64.so.2 (0x3)\n";
        let expected: [PathBuf; 2] = ["/lib/x86_64-linux-gnu/libm.so.6".into(), "/lib64/ld-linux-x86-64.so.2".into()];
        assert_eq!(paths(text), expected);
        assert!(paths("\tstatically linked\n").is_empty());
    }
}
