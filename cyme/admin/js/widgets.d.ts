/* The types that several widgets share. Only tsc reads this file; the branch does not serve it. */

/** The choices of a select or of tabs: values, or pairs of a value and its label. */
interface ChoiceOptions {
  label: string;
  value?: string;
  options: unknown[];
  run: (value: any) => unknown;
  hideLabel?: boolean;
}

interface ChartSeries {
  name: string;
  tone: string;
}

interface ChartOptions {
  label: string;
  series: ChartSeries[];
  unit?: string;
  height?: number;
  isPast?: boolean;
  words?: (value: number) => string;
  when?: (at: number) => string;
  overlay?: Function;
}

interface Annotation {
  at: number;
  label: string;
  text: string;
  tone: string;
}

interface LogLine {
  number: number;
  source: string;
  text: string;
  marked: string;
  level?: string;
}

interface Period {
  since: Date;
  until: Date;
}

/** The options of table/table.js. The type of `columns` applies to all other functions. */
interface TableOptions<Row> {
  columns: Array<TableColumn<Row>>;
  key?: (row: NoInfer<Row>) => unknown;
  open?: (row: NoInfer<Row>) => unknown;
  tone?: (row: NoInfer<Row>) => unknown;
  onSort?: (sort: Sort) => unknown;
  [other: string]: any;
}

interface TableColumn<Row> {
  value?: (row: Row) => unknown;
  render?: (row: Row) => unknown;
  watch?: (row: Row) => unknown;
  [other: string]: any;
}

interface Sort {
  by: string;
  down: boolean;
}
