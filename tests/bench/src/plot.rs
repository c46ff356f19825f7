//! SVG plots: of growth with size, and of ratios to baselines.

use crate::figure::{Figure, short};

const PANEL: (f64, f64) = (300.0, 220.0);
const COLUMNS: usize = 3;

/// One panel for each figure that was measured at several sizes.
pub(crate) fn growth(figures: &[Figure]) -> String {
    let panels: Vec<_> = figures.iter().filter(|figure| figure.growth.len() > 1).enumerate().map(panel).collect();
    let (width, height) = (PANEL.0 * panels.len().min(COLUMNS) as f64, PANEL.1 * panels.len().div_ceil(COLUMNS) as f64);
    document(width, height, &panels.concat())
}

fn document(width: f64, height: f64, body: &str) -> String {
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' font-family='sans-serif' font-size='11' \
         text-anchor='middle'>\n<rect width='100%' height='100%' fill='white'/>\n{body}</svg>\n"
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

pub(crate) struct Bar {
    pub(crate) label: String,
    /// How many times better than the baseline. Below 1 is worse.
    pub(crate) advantage: f64,
}

/// Horizontal bars that start at 1 on a logarithmic axis.
pub(crate) fn ratios(bars: &[Bar]) -> String {
    const LEFT: f64 = 370.0;
    const RIGHT: f64 = 750.0;
    const TOP: f64 = 40.0;
    const ROW: f64 = 24.0;
    let lowest = bars.iter().map(|bar| bar.advantage).fold(0.5, f64::min);
    let highest = bars.iter().map(|bar| bar.advantage).fold(2.0, f64::max);
    let position = |advantage: f64| LEFT + (RIGHT - LEFT) * (advantage / lowest).log(highest / lowest);
    let equal = position(1.0);
    let bottom = TOP + ROW * bars.len() as f64;
    let mut body = format!(
        "<text x='50%' y='22' font-size='14' font-weight='bold'>Times better than the baseline (logarithmic scale)</text>\n\
         <path d='M{equal:.0} {TOP}V{bottom}' stroke='#555'/><text x='{equal:.0}' y='{}'>equal</text>\n",
        bottom + 14.0
    );
    for (index, bar) in bars.iter().enumerate() {
        let end = position(bar.advantage);
        body += &format!(
            "<g transform='translate(0,{y})' font-size='13'><text x='10' y='16' text-anchor='start'>{label}</text>\
             <path d='M{equal:.0} 12H{end:.0}' stroke='{colour}' stroke-width='16'/>\
             <text x='{value_x:.0}' y='16' text-anchor='start'>{value:.decimals$} ×</text></g>\n",
            y = TOP + ROW * index as f64,
            label = bar.label.replace('&', "&amp;").replace('<', "&lt;"),
            colour = if bar.advantage < 1.0 { "#d97706" } else { "#1f6feb" },
            value_x = end.max(equal) + 6.0,
            value = bar.advantage,
            decimals = if bar.advantage < 2.0 { 2 } else { 1 },
        );
    }
    document(RIGHT + 70.0, bottom + ROW, &body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gains_point_right_and_losses_left() {
        let svg = ratios(&[4.0, 0.25].map(|advantage| Bar { label: "a & b".into(), advantage }));
        assert!(svg.contains("M560 12H750") && svg.contains("M560 12H370") && svg.contains("a &amp; b"), "{svg}");
    }

    #[test]
    fn plots_only_figures_with_several_sizes() {
        let grown = Figure { growth: vec![(5, 1.0), (10, 2.0)], ..Figure::new("cost", 2.0, "ms") };
        let svg = growth(&[Figure::new("single", 1.0, "s"), grown]);
        assert!(svg.contains("cost (ms)") && svg.contains("points='148,120 270,50'") && !svg.contains("single"), "{svg}");
    }
}
