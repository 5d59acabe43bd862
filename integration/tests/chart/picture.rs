//! `docs/crash.svg`: how long new connections fail after the crash of a node, from the table that `make bench` writes.

use std::fmt::Write;

use crate::helm::text;
use crate::reference::current;

const PATH: &str = "docs/crash.svg";
/// The marker before the table in `docs/benchmarks.md`.
const TABLE: &str = "<!-- table crashes -->";
/// Width of the picture in pixels, place of the bars, and height of a row.
const WIDTH: f64 = 760.0;
const LEFT: f64 = 145.0;
const HEIGHT: f64 = 36.0;

/// The outages of one load balancer, in seconds.
struct Bar {
    name: String,
    median: f64,
    longest: f64,
}

/// The number in a cell such as `0.34 s`.
fn seconds(cell: &str) -> f64 {
    cell.strip_suffix(" s").unwrap().parse().unwrap()
}

/// A bar for each row of the table.
fn bars() -> Vec<Bar> {
    let page = text("docs/benchmarks.md");
    let (_, table) = page.split_once(TABLE).unwrap();
    let mut lines = table.trim_start().lines().take_while(|line| line.starts_with('|'));
    let headings = lines.next().unwrap_or_default();
    assert!(headings.ends_with("| Median outage | Longest outage |"), "run `make bench PARTS=crashes` first");

    let mut bars = Vec::new();
    for line in lines.skip(1) {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        bars.push(Bar { name: cells[1].to_owned(), median: seconds(cells[4]), longest: seconds(cells[5]) });
    }
    bars
}

#[test]
fn the_picture_of_a_crash_is_current() {
    let bars = bars();
    let longest = bars.iter().map(|bar| bar.longest).fold(0.0, f64::max);
    let scale = (WIDTH - LEFT - 230.0) / longest;
    let height = 80.0 + HEIGHT * f64::from(u32::try_from(bars.len()).unwrap());
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" font-size=\"15\" role=\"img\">\n\
         <title>Time with failed connections after a node crash</title>\n\
         <rect width=\"{WIDTH}\" height=\"{height}\" rx=\"8\" fill=\"#fff\"/>\n\
         <text x=\"16\" y=\"30\" font-weight=\"bold\">Time with failed connections after a node crash (lower is better)</text>\n"
    );
    let mut y = 48.0;
    for Bar { name, median, longest } in bars {
        let time = format!("{median:.2} s (longest: {longest:.2} s)");
        let [median, longest] = [median, longest].map(|time| time * scale);
        let color = if name == "ferrolb" { "#0a7d43" } else { "#b3402a" };
        writeln!(
            svg,
            "<text x=\"16\" y=\"{text}\">{name}</text>\
             <rect x=\"{LEFT}\" y=\"{y}\" width=\"{longest:.1}\" height=\"20\" fill=\"{color}\" opacity=\"0.4\"/>\
             <rect x=\"{LEFT}\" y=\"{y}\" width=\"{median:.1}\" height=\"20\" fill=\"{color}\"/>\
             <text x=\"{end:.1}\" y=\"{text}\">{time}</text>",
            text = y + 15.0,
            end = LEFT + longest + 8.0,
        )
        .unwrap();
        y += HEIGHT;
    }
    let (y, note) = (
        y + 12.0,
        "Every node has a pod of the Service. The dark bar is the median, and the pale bar is the longest time.",
    );
    writeln!(svg, "<text x=\"16\" y=\"{y}\" font-size=\"12\">{note}</text>\n</svg>").unwrap();
    current(PATH, &svg);
}
