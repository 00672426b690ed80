import "./app.css"; document.body.append("Starling");
