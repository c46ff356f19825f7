//! An SVG plot with one panel for each figure that was measured at several sizes.

use crate::figure::{Figure, short};

const PANEL: (f64, f64) = (300.0, 220.0);
const COLUMNS: usize = 3;

pub(crate) fn svg(figures: &[Figure]) -> String {
    let panels: Vec<_> = figures.iter().filter(|figure| figure.growth.len() > 1).enumerate().map(panel).collect();
    let (width, height) = (PANEL.0 * panels.len().min(COLUMNS) as f64, PANEL.1 * panels.len().div_ceil(COLUMNS) as f64);
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' font-family='sans-serif' font-size='11' \
         text-anchor='middle'>\n<rect width='100%' height='100%' fill='white'/>\n{}</svg>\n",
        panels.concat()
    )
}

/// Both axes are linear and start at zero.
fn panel((index, figure): (usize, &Figure)) -> String {
    let (left, right, top, bottom) = (25.0, PANEL.0 - 30.0, 50.0, PANEL.1 - 30.0);
    let largest = figure.growth.iter().map(|(size, _)| *size).max().unwrap_or(1) as f64;
    let highest = figure.growth.iter().map(|(_, value)| *value).fold(f64::MIN_POSITIVE, f64::max);
    let (mut line, mut marks) = (Vec::new(), String::new());
    for (size, value) in &figure.growth {
        let (x, y) = (left + (right - left) * *size as f64 / largest, bottom - (bottom - top) * value / highest);
        line.push(format!("{x:.0},{y:.0}"));
        marks += &format!(
            "<circle cx='{x:.0}' cy='{y:.0}' r='3' fill='#1f6feb'/><text x='{x:.0}' y='{:.0}'>{}</text>\
             <text x='{x:.0}' y='{}' fill='#555'>{size}</text>\n",
            y - 8.0,
            short(*value),
            bottom + 15.0
        );
    }
    format!(
        "<g transform='translate({},{})'><text x='{}' y='20' font-weight='bold'>{} ({})</text>\n\
         <path d='M{left} {top}V{bottom}H{right}' fill='none' stroke='#999'/>\
         <polyline points='{}' fill='none' stroke='#1f6feb' stroke-width='2'/>\n{marks}</g>\n",
        PANEL.0 * (index % COLUMNS) as f64,
        PANEL.1 * (index / COLUMNS) as f64,
        PANEL.0 / 2.0,
        figure.name,
        figure.unit,
        line.join(" ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plots_only_figures_with_several_sizes() {
        let grown = Figure { growth: vec![(5, 1.0), (10, 2.0)], ..Figure::new("cost", 2.0, "ms") };
        let svg = svg(&[Figure::new("single", 1.0, "s"), grown]);
        assert!(svg.contains("cost (ms)") && svg.contains("points='148,120 270,50'") && !svg.contains("single"), "{svg}");
    }
}
